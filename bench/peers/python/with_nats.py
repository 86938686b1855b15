"""nats-py under load."""

import time
from collections import deque

import nats
from load import IN_FLIGHT, Check, serve, values
from nats.js.api import AckPolicy, ConsumerConfig


async def produce(address, topic, seconds):
    async with await nats.connect(address) as connection:
        stream = connection.jetstream(publish_async_max_pending=IN_FLIGHT)
        pending, acknowledged = deque(), 0
        start = time.perf_counter()
        for value in values(seconds):
            if len(pending) == IN_FLIGHT:
                await pending.popleft()
                acknowledged += 1
            pending.append(await stream.publish_async(topic, value))
        for ack in pending:
            await ack
        return acknowledged + len(pending), time.perf_counter() - start


async def read(address, topic, count):
    async with await nats.connect(address) as connection:
        config = ConsumerConfig(ack_policy=AckPolicy.NONE, mem_storage=True)
        subscription = await connection.jetstream().pull_subscribe(topic, config=config)
        check = Check()
        while check.count < count:
            for message in await subscription.fetch(min(IN_FLIGHT, int(count) - check.count)):
                check.take(message.data)
        return check.result()


serve(produce=produce, read=read)
