"""The clients. Each has a driver with two commands, which leave all other settings at their defaults.

produce BROKERS TOPIC        sends each line of its input as a record, and ends when all are acknowledged
consume BROKERS TOPIC GROUP  prints each value, from the earliest; at SIGTERM it commits and leaves

With SCRAM_USER, SCRAM_PASSWORD and CA_FILE in its environment, a driver logs in with SCRAM-SHA-512 over TLS.
If a client has used up its retries, its driver logs "resend:" and sends the record again.
"""

import asyncio
import re
from collections.abc import Sequence
from dataclasses import dataclass

from programs import HERE, TARGET, Program, java


@dataclass(frozen=True)
class Client:
    name: str
    version: str
    command: Sequence[object]
    is_idempotent: bool = False
    # Its default retries may end before an election does.
    gives_up: bool = False

    async def producer(self, brokers: str, topic: str) -> Program:
        return await Program(f"{topic}-producer", *self.command, "produce", brokers, topic).start()

    async def consumer(self, brokers: str, topic: str, group: str) -> Program:
        return await Program(f"{group}-consumer", *self.command, "consume", brokers, topic, group).start()


def pin(file: str, before: str) -> str:
    """The version that follows a text in a file."""
    return re.findall(rf"{re.escape(before)}\D*([\d.]+)", (HERE / file).read_text())[0]


def python(package: str, driver: str, *, is_idempotent: bool = False) -> Client:
    command = TARGET / "python/bin/python", "-B", HERE / "python" / driver
    return Client(package, pin("python/requirements.txt", package), command, is_idempotent)


JAVA = Client("Java", pin("java/pom.xml", "<kafka>"), java("kafka", "Driver"), is_idempotent=True)
KCAT = Client("kcat", "from Debian", [HERE / "kcat.sh"])
CLIENTS = [
    JAVA,
    Client("Java", pin("java/pom.xml", "kafka-clients"), java("old", "Driver"), is_idempotent=True),
    KCAT,
    python("confluent-kafka", "with_confluent.py"),
    Client("franz-go", pin("go/go.mod", "franz-go v"), [TARGET / "franz"], is_idempotent=True),
    Client("Sarama", pin("go/go.mod", "sarama v"), [TARGET / "sarama"], gives_up=True),
    Client("KafkaJS", pin("node/package.json", "kafkajs"), ["node", HERE / "node/driver.js"], gives_up=True),
    python("kafka-python", "with_kafka_python.py", is_idempotent=True),
    python("aiokafka", "with_aiokafka.py"),
]


class Load:
    """Gives rising numbers to a producer, at a steady rate. It waits for a consumer that is two seconds behind."""

    def __init__(self, producer: Program, consumer: Program, per_second: int, first: int = 0) -> None:
        self.producer, self.consumer, self.end = producer, consumer, first
        self.task = asyncio.create_task(self.feed(per_second))

    async def feed(self, per_second: int) -> None:
        while self.producer.process.returncode is None:
            await asyncio.sleep(0.2)
            if self.end - len(self.consumer.lines()) > 2 * per_second:
                continue
            numbers = range(self.end, self.end + per_second // 5)
            # kcat reads its input in blocks, which long lines fill sooner.
            self.producer.process.stdin.write(b"".join(b"%0200d\n" % number for number in numbers))
            self.end = numbers.stop

    async def finish(self) -> None:
        """Returns when all numbers are acknowledged."""
        self.task.cancel()
        self.producer.process.stdin.close()
        await self.producer.wait()


def numbers_of(consumer: Program) -> list[int]:
    return list(map(int, consumer.lines()))


async def until_read(consumer: Program, end: int) -> None:
    await consumer.until(f"it has read {end} records", lambda: set(numbers_of(consumer)).issuperset(range(end)))
