"""Starts the brokers: one node each, on loopback, with an fsync before each ack unless the caller says otherwise."""

import contextlib
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from brokers import TOPIC, Kafka, create_stream, free_port, listening, wait_until
from programs import TARGET

# In the Makefile beside this file.
MAKE_TARGETS = {
    "nats": "target/nats-server",
    "kafka": "target/kafka/installed",
    "redis": "target/redis/installed",
    "rabbitmq": "target/rabbitmq/installed",
    "seaweedfs": "target/seaweedfs/installed",
    "etcd": "target/etcd/installed",
}
# The first is `flush.messages=1` for all topics, so also for that with the acks of share groups. The heartbeats
# shorten the time to join. The kernel sizes the socket buffers, as it does for the other brokers.
KAFKA_SETTINGS = """
log.flush.interval.messages=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.share.min.heartbeat.interval.ms=500
group.share.heartbeat.interval.ms=500
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
"""
# By default the cleaner looks for work every 15 s.
KAFKA_TABLE_SETTINGS = f"{KAFKA_SETTINGS}log.cleaner.backoff.ms=50\n"
# By default a produce that meets the end of the last transaction waits for 20 ms.
KAFKA_TRANSACTION_SETTINGS = f"""{KAFKA_SETTINGS}
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
add.partitions.to.txn.retry.backoff.ms=1
"""

Command = list[str | Path]


@dataclass(frozen=True)
class Server:
    """A running broker, and the name of a topic that it does not have yet."""

    address: str
    pid: int
    topic: str = TOPIC


class Servers(contextlib.ExitStack):
    """Gives each run a new broker. Only Kafka stays, so that its JVM stays warm."""

    def __init__(self, binary: Path, disk: Path, kafka_settings: str) -> None:
        super().__init__()
        self.binary, self.disk, self.kafka_settings = binary, disk, kafka_settings
        self.kafka: Kafka | None = None

    def start(self, system: str, variables: Sequence[str] = ()) -> contextlib.AbstractContextManager[Server]:
        """Each of the variables is `NAME=value`. Kafka gets none."""
        # Nothing that an earlier run left in the page cache is written during this one.
        os.sync()
        return self._kafka() if system == "kafka" else self._new(system, variables=variables)

    @contextlib.contextmanager
    def topic(self, system: str, fsync: bool) -> Iterator[tuple[str, str]]:
        """Gives an address and a new topic, for the programs that create none. Kelda always fsyncs."""
        os.sync()
        if system == "kafka":
            with self.running_kafka().topic(fsync) as place:
                yield place
            return
        with self._new(system, fsync) as server:
            if system == "nats":
                create_stream(int(server.address.rpartition(":")[2]))
            else:
                command: Command = [self.binary, "topic", "create", TOPIC, "--server", server.address]
                subprocess.run(command, check=True, capture_output=True)
            yield server.address, TOPIC

    def running_kafka(self) -> Kafka:
        self.kafka = self.kafka or Kafka(self, self.disk, self.kafka_settings)
        return self.kafka

    def stop_kafka(self) -> None:
        self.kafka = None
        self.close()

    def storage_format(self) -> int:
        """The format that the binary writes, from the marker of a new data directory."""
        with tempfile.TemporaryDirectory(dir=self.disk) as directory:
            marker, port = Path(directory, "kelda.marker"), free_port()
            with listening(kelda(self.binary, Path(directory), port), port):
                wait_until(marker.exists, "Kelda has written its marker")
                return int(json.loads(marker.read_text())["format_version"])

    @contextlib.contextmanager
    def _kafka(self) -> Iterator[Server]:
        try:
            kafka = self.running_kafka()
            topic = f"{TOPIC}{next(kafka.numbers)}"
            yield Server(f"127.0.0.1:{kafka.port}", kafka.process.pid, topic)
            kafka.delete(topic)
        except Exception:
            # The remains of a failed run must not slow the others down.
            self.stop_kafka()
            raise

    @contextlib.contextmanager
    def _new(self, system: str, fsync: bool = True, variables: Sequence[str] = ()) -> Iterator[Server]:
        with contextlib.ExitStack() as stack:
            directory, port = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=self.disk))), free_port()
            if system == "nats":
                command = nats(directory, port, fsync)
            elif system == "redis":
                command = redis(directory, port)
            elif system == "etcd":
                command = etcd(directory, port)
            elif system == "rabbitmq":
                command = rabbitmq(directory, port, stack.enter_context(port_mapper()))
            else:
                command = kelda(self.binary, directory, port)
            yield Server(f"127.0.0.1:{port}", stack.enter_context(listening(["env", *variables, *command], port)).pid)


def kelda(binary: Path, directory: Path, port: int) -> Command:
    return [binary, "dev", "--port", str(port), "--data-dir", directory]


def nats(directory: Path, port: int, fsync: bool) -> Command:
    config = directory / "nats.conf"
    sync = ", sync_interval: always" if fsync else ""
    # Each watch of a key is a consumer, and a stream has 1,000 by default.
    limits = "limits { default_max_consumers: -1 }"
    config.write_text(f'listen: "127.0.0.1:{port}"\njetstream {{ store_dir: "{directory}", {limits}{sync} }}\n')
    return [TARGET / "nats-server", "--config", config]


def etcd(directory: Path, port: int) -> Command:
    clients, peers = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}"
    urls = f"--listen-client-urls {clients} --advertise-client-urls {clients} --listen-peer-urls {peers}"
    cluster = f"--initial-advertise-peer-urls {peers} --initial-cluster default={peers}"
    return [TARGET / "etcd/bin/etcd", "--data-dir", directory / "etcd", *urls.split(), *cluster.split()]


def redis(directory: Path, port: int) -> Command:
    # No snapshot and no rewrite of the log take a core away.
    settings = f"--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0"
    return [TARGET / "redis/bin/redis-server", *settings.split(), "--save", "", "--dir", directory]


@contextlib.contextmanager
def port_mapper() -> Iterator[int]:
    """Gives the port of an epmd. Erlang would start a daemon that listens on all addresses, and outlives the run."""
    port = free_port()
    with listening([TARGET / "rabbitmq/bin/epmd", "-address", "127.0.0.1", "-port", str(port)], port):
        yield port


def rabbitmq(directory: Path, port: int, mapper_port: int) -> Command:
    config = directory / "rabbitmq.conf"
    config.write_text(f"listeners.tcp.1 = 127.0.0.1:{port}\ndistribution.listener.interface = 127.0.0.1\n")
    environment = {
        "PATH": f"{TARGET}/rabbitmq/bin:{os.environ['PATH']}",
        "HOME": directory,
        "ERL_AFLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        "ERL_CRASH_DUMP": directory / "crash",
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": mapper_port,
        "RABBITMQ_CONFIG_FILE": config,
        "RABBITMQ_DIST_PORT": free_port(),
        "RABBITMQ_ENABLED_PLUGINS_FILE": directory / "plugins",
        "RABBITMQ_LOG_BASE": directory,
        "RABBITMQ_MNESIA_BASE": directory,
        "RABBITMQ_NODENAME": "bench@localhost",
        # The script then replaces itself with the broker, so that this process is the one to measure and to kill.
        "RUNNING_UNDER_SYSTEMD": "true",
    }
    variables = (f"{name}={value}" for name, value in environment.items())
    return ["env", *variables, TARGET / "rabbitmq/lib/rabbitmq/sbin/rabbitmq-server"]
