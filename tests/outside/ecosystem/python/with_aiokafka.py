"""The driver of aiokafka. drivers.py describes its commands."""

import asyncio
import signal
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from settings import CONFIG


async def produce(topic: str) -> None:
    async with AIOKafkaProducer(**CONFIG) as producer:
        acks = []
        while line := (await asyncio.to_thread(sys.stdin.buffer.readline)).strip():
            acks.append(await producer.send(topic, line, line))
        await asyncio.gather(*acks)


async def consume(topic: str, group: str) -> None:
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with AIOKafkaConsumer(topic, group_id=group, auto_offset_reset="earliest", **CONFIG) as consumer:
        while not stopped.is_set():
            for records in (await consumer.getmany(timeout_ms=500)).values():
                for record in records:
                    print(record.value.decode(), flush=True)


asyncio.run({"produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[3:]))
