"""Prints the id of each order that needs a review, until SIGTERM."""

import asyncio
import logging
import signal

from order_pb2 import Order  # type: ignore[import-not-found]

import kelda

FILTER = 'value.total > 900 || value.country == "XX"'


async def review(record: kelda.Record) -> None:
    print(record.protobuf(Order).id, flush=True)


async def main() -> None:
    async with kelda.Client.from_env() as client:
        worker = client.member(
            review, group="shop.review", mode="queue", filter=FILTER, follow_declared_filter=True
        )
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.stop)
        async with worker:
            await worker.wait()


logging.basicConfig(format="%(message)s")
asyncio.run(main())
