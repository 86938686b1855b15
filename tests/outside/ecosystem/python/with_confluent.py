"""The driver of confluent-kafka. drivers.py describes its commands."""

import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

CONFIG = {"bootstrap.servers": sys.argv[2]}
if "SCRAM_USER" in os.environ:
    CONFIG |= {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": os.environ["CA_FILE"],
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": os.environ["SCRAM_USER"],
        "sasl.password": os.environ["SCRAM_PASSWORD"],
    }


def check(error: KafkaError | None) -> None:
    if error:
        raise KafkaException(error)


def produce(topic: str) -> None:
    producer = Producer(CONFIG)
    for line in map(str.strip, sys.stdin):
        producer.produce(topic, line, line, on_delivery=lambda error, _: check(error))
        producer.poll(0)
    producer.flush()


def consume(topic: str, group: str) -> None:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    consumer = Consumer(CONFIG | {"group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while not stopped.is_set():
        if (message := consumer.poll(0.5)) is not None:
            check(message.error())
            print(message.value().decode(), flush=True)
    consumer.close()


{"produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[3:])
