"""Kelda's Python client under load."""

import asyncio
import time

from kelda import Client
from load import IN_FLIGHT, POOL, VALUES, Check, serve, values


async def produce(address, topic, seconds):
    async with Client(address) as client, client.producer(topic, buffer_bytes=IN_FLIGHT << 10) as producer:
        count, start = 0, time.perf_counter()
        for value in values(seconds):
            await producer.send(value)
            count += 1
        await producer.flush()
        return count, time.perf_counter() - start


async def read(address, topic, _count):
    async with Client(address) as client, client.reader(topic) as reader:
        check = Check()
        async for record in reader:
            check.take(record.value)
        return check.result()


async def latency(address, topic, count):
    async with Client(address) as client, client.producer(topic) as producer:

        async def wait(value, sent):
            await (await producer.send(value))
            return time.perf_counter() - sent

        waits, start = [], time.perf_counter()
        for number in range(int(count)):
            await asyncio.sleep(start + number / 1000 - time.perf_counter())
            waits.append(asyncio.create_task(wait(VALUES[number % POOL], time.perf_counter())))
        return await asyncio.gather(*waits)


serve(produce=produce, read=read, latency=latency)
