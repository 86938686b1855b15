"""confluent-kafka under load."""

import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from load import IN_FLIGHT, Check, serve, values


async def produce(address, topic, seconds):
    producer = Producer(
        {"bootstrap.servers": address, "enable.idempotence": True, "queue.buffering.max.messages": IN_FLIGHT}
    )
    acknowledged = 0

    def delivered(error, _message):
        nonlocal acknowledged
        if error:
            raise KafkaException(error)
        acknowledged += 1

    # The first record waits for the connection and the producer id, and is not timed.
    producer.produce(topic, next(values(1)), on_delivery=delivered)
    producer.flush()
    start = time.perf_counter()
    rest = values(seconds)
    next(rest)
    for value in rest:
        while True:
            try:
                producer.produce(topic, value, on_delivery=delivered)
                break
            except BufferError:
                producer.poll(1)
    producer.flush()
    return acknowledged, time.perf_counter() - start


async def read(address, topic, count):
    consumer = Consumer(
        {
            "bootstrap.servers": address,
            "group.id": topic,
            "enable.auto.commit": False,
            "check.crcs": True,
            # By default it stops fetching for a second whenever its queue is full.
            "fetch.queue.backoff.ms": 10,
        }
    )
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    check = Check()
    while check.count < count:
        for message in consumer.consume(min(1000, int(count) - check.count), 1):
            if message.error():
                raise KafkaException(message.error())
            check.take(message.value())
    result = check.result()
    consumer.close()
    return result


serve(produce=produce, read=read)
