"""Places about 200 orders a second until SIGTERM, and prints each one that the broker has acknowledged."""

import asyncio
import json
import logging
import random
import signal
import uuid

from order_pb2 import Order  # type: ignore[import-not-found]

import kelda


async def place(producer: kelda.Producer) -> None:
    fields = {
        "id": uuid.uuid4().hex,
        "total": random.randrange(1000),
        "country": random.choice(["DE", "FR", "US", "XX"]),
    }
    receipt = await (await producer.send(Order(**fields)))
    print(json.dumps({"partition": receipt.partition, "offset": receipt.offset, **fields}), flush=True)


async def main() -> None:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with kelda.Client.from_env() as client, client.producer("shop.orders") as producer:
        while not stop.is_set():
            await asyncio.gather(asyncio.sleep(0.05), *(place(producer) for _ in range(10)))


logging.basicConfig(format="%(message)s")
asyncio.run(main())
