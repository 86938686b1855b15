"""The parts of the case `kafka`, and their goals: the same franz-go program on Kelda's Kafka port and on Kafka."""

import contextlib
import functools
import socket
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from brokers import free_port, listening
from report import measure
from runner import output_of
from servers import Command, Server
from summary import Figures
from table_parts import REST_SECONDS, Measures, Parts, Runs, beside, cells, plain
from table_rig import STEP_SECONDS_MAX, Rig, resident_bytes

IDLE_SECONDS = 20
# A node also listens this far above its cluster port.
PEER_PORT_ABOVE = 1000


def free_cluster_port() -> int:
    while True:
        port = free_port()
        with contextlib.suppress(OSError, OverflowError), socket.create_server(("127.0.0.1", port + PEER_PORT_ABOVE)):
            return port


def wait_until_healthy(rig: Rig, address: str) -> None:
    output_of([rig.servers.binary, "cluster", "health", "--wait", f"--server={address}"], STEP_SECONDS_MAX)


@contextlib.contextmanager
def lone_node(rig: Rig) -> Iterator[Server]:
    port = free_port()
    with rig.directory() as directory, rig.node(directory, f"--kafka-port={port}") as server:
        wait_until_healthy(rig, server.address)
        yield replace(server, address=f"127.0.0.1:{port}")


@contextlib.contextmanager
def cluster(rig: Rig, count: int, *, for_kafka: bool = False) -> Iterator[Server]:
    """Nodes in a process each; gives a port of the last."""
    binary = rig.servers.binary
    seeds: list[str] = []
    with contextlib.ExitStack() as stack:
        for number in range(count):
            port, kafka_port, cluster_port = free_port(), free_port(), free_cluster_port()
            flags = f"--node-id=node{number} --port={port} --kafka-port={kafka_port} --cluster-port={cluster_port}"
            directory = stack.enter_context(rig.directory())
            command: Command = [binary, "serve", *flags.split(), *seeds, "--data-dir", directory]
            process = stack.enter_context(listening(command, port))
            wait_until_healthy(rig, f"127.0.0.1:{port}")
            seeds = [f"--seeds=127.0.0.1:{cluster_port}"]
        yield Server(f"127.0.0.1:{kafka_port if for_kafka else port}", process.pid)


def on_both(rig: Rig, flags: str, replicas: int = 1) -> Runs:
    def start(side: str) -> contextlib.AbstractContextManager[Server]:
        if side == "kafka":
            return rig.servers.start(side)
        return lone_node(rig) if replicas == 1 else cluster(rig, replicas, for_kafka=True)

    def turn(side: str, _: int) -> Figures:
        with start(side) as server:
            return rig.client(f"{side}, {flags}", "kafka", server, [*flags.split(), f"-replicas={replicas}"])

    for round_number in range(rig.arguments.jvm_warm_ups):
        turn("kafka", round_number)
    return rig.in_turns(("kelda", "kafka"), turn)


def throughput(row: str, flags: str, goal: float, rig: Rig) -> Measures:
    runs = on_both(rig, f"-mode log {flags}")
    yield from beside(row, "MB/s", runs, goal, "megabytes")
    yield from cells(f"{row}, CPU of the broker", "µs a record", runs, "broker_cpu_us")


def delivery(rig: Rig) -> Measures:
    row, runs = "4. produce to delivery", on_both(rig, "-mode log -workload delivery")
    yield from cells(f"{row}, p50", "ms", runs, "p50")
    yield from beside(f"{row}, p99", "ms", runs, 1, "p99")


def three_replicas(rig: Rig) -> Measures:
    with rig.servers.running_kafka().more_brokers(2):
        runs = on_both(rig, "-mode log -workload stream", replicas=3)
    yield from beside("5. one producer, three replicas", "MB/s", runs, 1.5, "megabytes")


def activity(server: Server) -> tuple[int, int]:
    """The nanoseconds that the threads of a node have run, and how many times they were scheduled."""
    threads = [it.read_text().split() for it in Path(f"/proc/{server.pid}/task").glob("*/schedstat")]
    return sum(int(it[0]) for it in threads), sum(int(it[2]) for it in threads)


def idle(rig: Rig) -> Measures:
    """All nodes idle at the same time, so that more rounds take no longer."""
    with contextlib.ExitStack() as stack:
        rounds = range(rig.arguments.repeat)
        off = [stack.enter_context(rig.node(stack.enter_context(rig.directory()))) for _ in rounds]
        on = [stack.enter_context(lone_node(rig)) for _ in rounds]
        # A first call takes memory, so both sides get one.
        for node in off:
            wait_until_healthy(rig, node.address)
        time.sleep(REST_SECONDS)
        before = {node: activity(node) for node in off + on}
        time.sleep(IDLE_SECONDS)
        costs = {}
        for node, old in before.items():
            nanoseconds, wake_ups = ((now - was) / IDLE_SECONDS for now, was in zip(activity(node), old, strict=True))
            costs[node] = {"CPU": nanoseconds / 1e7, "wake-ups": wake_ups, "memory": resident_bytes(node) / 2**20}
    # The goal is no change. These bounds allow for the differences between two equal nodes.
    for name, unit, noise in (("CPU", "% of a core", 0.01), ("wake-ups", "1/s", 0.5), ("memory", "MiB", 0.5)):
        yield measure(f"idle node, {name} with the port off", unit, [costs[node][name] for node in off])
        added = [costs[node][name] - costs[other][name] for node, other in zip(on, off, strict=True)]
        yield measure(f"idle node, {name} that the port adds", unit, added, at_most=noise)


# Kafka would still place replicas on the brokers that `replicas` has killed, so that part is its last.
PARTS: Parts = {
    "produce": (functools.partial(throughput, "1. one producer, uncompressed", "-workload stream", 1.2), "kafka"),
    "lz4": (functools.partial(throughput, "2. one producer, LZ4", "-workload stream -lz4", 0.8), "kafka"),
    "read": (functools.partial(throughput, "3. one reader", "-workload read -backlog 100000", 0.6), "kafka"),
    "delivery": (delivery, "kafka"),
    "replicas": (three_replicas, "kafka"),
    "plain": (functools.partial(plain, row="6. gRPC with the port off", goal=0.98), ""),
    "idle": (idle, ""),
}
