"""The driver of kafka-python. drivers.py describes its commands."""

import logging
import signal
import sys
import threading

from kafka import KafkaConsumer, KafkaProducer
from settings import CONFIG


def produce(topic: str) -> None:
    producer = KafkaProducer(**CONFIG)
    acks = [producer.send(topic, line, line) for line in map(bytes.strip, sys.stdin.buffer)]
    for ack in acks:
        ack.get()
    producer.close()


def consume(topic: str, group: str) -> None:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    consumer = KafkaConsumer(topic, group_id=group, auto_offset_reset="earliest", **CONFIG)
    while not stopped.is_set():
        for records in consumer.poll(500).values():
            for record in records:
                print(record.value.decode(), flush=True)
    consumer.close()


logging.basicConfig()
{"produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[3:])
