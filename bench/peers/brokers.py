"""The brokers under test: one node each, on loopback, with its data in a directory of the measured disk."""

import contextlib
import itertools
import json
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from programs import TARGET, Failure, last_words, running

TOPIC = "load"
KAFKA = ["java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-cp", f"{TARGET}/kafka/*"]
KAFKA_CONFIG = """
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:{controller}
log.dirs={directory}/data
message.max.bytes=2000000
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
log.segment.delete.delay.ms=200
log.initial.task.delay.ms=0
"""
# The later of two equal keys counts.
FURTHER_BROKER = """
process.roles=broker
node.id={number}
listeners=PLAINTEXT://127.0.0.1:{port}
log.dirs={directory}/data
replica.socket.receive.buffer.bytes=-1
"""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def wait_until(condition, what, pause=0.02):
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited in vain until {what}")
        time.sleep(pause)


@contextlib.contextmanager
def listening(command, port):
    """Runs a broker, and gives its process when its port is open."""
    with running(command) as (process, log):

        def is_open():
            if process.poll() is not None:
                raise Failure(f"the broker ended: {last_words(log)}")
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_until(is_open, "the broker listens")
        yield process


def create_stream(port):
    body = json.dumps({"name": TOPIC, "subjects": [TOPIC], "storage": "file"})
    request = f"PUB $JS.API.STREAM.CREATE.{TOPIC} answer {len(body)}\r\n{body}\r\n"
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        connection.sendall(f'CONNECT {{"verbose":false}}\r\nSUB answer 1\r\n{request}'.encode())
        answer = next(line for line in connection.makefile() if line.startswith("{"))
    if "error" in json.loads(answer):
        raise Failure(f"NATS made no stream: {answer}")


def kafka_process(directory: Path, settings: str, port: int) -> contextlib.AbstractContextManager[subprocess.Popen]:
    config = directory / "server.properties"
    config.write_text(settings)
    storage = ["kafka.tools.StorageTool", "format", "--cluster-id", "a2VsZGEtYmVuY2htYXJrcw", f"--config={config}"]
    subprocess.run(KAFKA + storage, check=True, capture_output=True)
    return listening([*KAFKA, "kafka.Kafka", config], port)


class Kafka:
    """One broker in KRaft mode. It serves all runs, so that its JVM stays warm."""

    def __init__(self, stack, disk, settings=""):
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=disk)))
        self.port, self.data, self.numbers = free_port(), directory / "data", itertools.count()
        self.disk = disk
        self.config = KAFKA_CONFIG.format(port=self.port, controller=free_port(), directory=directory) + settings
        self.process = stack.enter_context(kafka_process(directory, self.config, self.port))

    @contextlib.contextmanager
    def more_brokers(self, count: int) -> Iterator[None]:
        """Adds brokers to the cluster, and kills them afterwards."""
        with contextlib.ExitStack() as stack:
            for number in range(2, 2 + count):
                directory, port = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=self.disk))), free_port()
                config = self.config + FURTHER_BROKER.format(number=number, port=port, directory=directory)
                stack.enter_context(kafka_process(directory, config, port))
            yield

    @contextlib.contextmanager
    def topic(self, fsync):
        """A new topic; gives the address and the topic, and deletes its files afterwards."""
        topic = f"{TOPIC}{next(self.numbers)}"
        configs = struct.pack(">i", 1) + text("flush.messages") + text("1") if fsync else struct.pack(">i", 0)
        # CreateTopics, version 2: one partition, one replica, no assignments.
        self.call(19, 2, topic, struct.pack(">ihi", 1, 1, 0) + configs + struct.pack(">i?", 60_000, False))
        wait_until((self.data / f"{topic}-0/partition.metadata").exists, "Kafka has the partition")
        try:
            yield f"127.0.0.1:{self.port}", topic
        finally:
            self.delete(topic)

    def delete(self, topic):
        # DeleteTopics, version 1.
        self.call(20, 1, topic, struct.pack(">i", 60_000))
        wait_until(lambda: not any(self.data.glob(f"{topic}-*")), "Kafka has deleted the partitions")

    def call(self, key, version, topic, rest):
        """Sends a request about one topic. Kafka's own tool would start a JVM for each."""
        request = struct.pack(">hhi", key, version, 0) + text("bench") + struct.pack(">i", 1) + text(topic) + rest
        with socket.create_connection(("127.0.0.1", self.port), timeout=120) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            # The error code follows the size, the correlation id, the throttle time, the count and the name.
            answer = connection.makefile("rb").read(16 + len(text(topic)) + 2)
        if answer[-2:] != b"\0\0":
            raise Failure(f"Kafka refused request {key}: {answer!r}")


def text(string):
    return struct.pack(">h", len(string)) + string.encode()
