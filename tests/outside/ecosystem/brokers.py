"""Kelda with its Kafka port, and a real Kafka, on free ports of the loopback address."""

import socket
import struct
from pathlib import Path
from typing import Any

from conformance import NODES, Cluster, SecureCluster, lag, machine
from programs import Program, install, is_open, java, output_of

KAFKA_CONFIG = """
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:{controller}
log.dirs=kafka-data
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
"""


class Kelda(Cluster):
    """Three nodes."""

    def __init__(self, kelda: Path, *options: str) -> None:
        super().__init__(kelda, Path(type(self).__name__).resolve())
        self.common_options = [*self.node_options, *options]
        self.kafka_ports = [machine.free_port() for _ in NODES]
        self.brokers = ",".join(f"127.0.0.1:{port}" for port in self.kafka_ports)

    async def start_node(self, node: int) -> None:
        self.node_options = [*self.common_options, f"--kafka-port={self.kafka_ports[node]}"]
        await super().start_node(node)

    async def crash(self) -> None:
        """Kills all nodes, and starts them again."""
        await self.kill(*NODES)
        await self.heal()

    async def until_caught_up(self, group: str) -> None:
        await self.until_group(group, f"{group} has no lag", lambda it: it["partitions"] and lag(it) == 0)

    async def until_committed(self, group: str, partitions: int) -> dict[int, int]:
        """Waits for a commit in each partition of the consumer group's only topic, and returns their offsets."""

        def offsets(description: dict[str, Any]) -> dict[int, int]:
            positions = (it["position"] for it in description["partitions"])
            return {it["partition"]: it["offset"] for it in positions if it["offset"]}

        return offsets(await self.until_group(group, f"{group} commits", lambda it: len(offsets(it)) == partitions))

    def coordinator(self, group: str, asked: int) -> int | None:
        """The node that FindCoordinator names. Version 0 of its response ends with the port."""
        request = struct.pack(">hhihh", 10, 0, 0, -1, len(group)) + group.encode()
        with socket.create_connection(("127.0.0.1", self.kafka_ports[asked]), timeout=60) as connection:
            connection.sendall(len(request).to_bytes(4) + request)
            with connection.makefile("rb") as response:
                port = int.from_bytes(response.read(int.from_bytes(response.read(4)))[-4:])
        return self.kafka_ports.index(port) if port in self.kafka_ports else None


class SecureKelda(Kelda, SecureCluster):
    """Three nodes with TLS, tokens and grants."""


async def start_alone(kelda: Path, *arguments: str) -> tuple[str, str]:
    """Starts one node with `dev` or `serve`. Returns its addresses for gRPC and for Kafka's protocol."""
    port, kafka_port = machine.free_port(), machine.free_port()
    options = f"--port={port}", f"--kafka-port={kafka_port}", "--cluster-port=0", "--free-floor-bytes=1MiB"
    node = await Program("kelda", kelda, *arguments, *options).start()
    await node.until("it listens", lambda: is_open(port))
    await output_of(kelda, "cluster", "health", "--wait", "--timeout=60s", f"--server=127.0.0.1:{port}")
    return f"127.0.0.1:{port}", f"127.0.0.1:{kafka_port}"


async def start_kafka(*settings: str) -> str:
    """Starts one broker of Kafka, and returns its address."""
    install("kafka")
    port, config = machine.free_port(), Path("kafka.properties")
    config.write_text(KAFKA_CONFIG.format(port=port, controller=machine.free_port()) + "\n".join(settings))
    storage = java("kafka", "kafka.tools.StorageTool")
    await output_of(*storage, "format", "--cluster-id=a2VsZGEtZWNvc3lzdGVtcw", f"--config={config}")
    broker = await Program("kafka", *java("kafka", "kafka.Kafka"), config).start()
    await broker.until("it listens", lambda: is_open(port))
    return f"127.0.0.1:{port}"


async def read(brokers: str, topic: str, form: str = "%s") -> list[str]:
    """All records of a topic, in a format of kcat."""
    return (await output_of("kcat", "-b", brokers, "-C", "-t", topic, "-e", "-q", "-Z", "-f", f"{form}\n")).splitlines()
