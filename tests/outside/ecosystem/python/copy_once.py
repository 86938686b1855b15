"""Copies `inputs` to `outputs` in transactions, and prints a line before each ends: copy_once.py BROKERS."""

import sys
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaException, Producer

CONFIG = {"bootstrap.servers": sys.argv[1]}


def retry(call: Callable[..., object], *arguments: object) -> None:
    while True:
        try:
            call(*arguments)
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise
        else:
            return


producer = Producer(CONFIG | {"transactional.id": "copy"})
retry(producer.init_transactions)
member = {"group.id": "copy", "group.instance.id": "only"}
consumer = Consumer(CONFIG | member | {"auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["inputs"])
while True:
    values = [it.value() for it in consumer.consume(10, 0.2) if not it.error()]
    if not values:
        continue
    # Each transaction follows an aborted one with the same content.
    for end in producer.abort_transaction, producer.commit_transaction:
        producer.begin_transaction()
        for value in values:
            producer.produce("outputs", value, value)
        producer.flush()
        positions = consumer.position(consumer.assignment())
        retry(producer.send_offsets_to_transaction, positions, consumer.consumer_group_metadata())
        print(len(values), flush=True)
        retry(end)
