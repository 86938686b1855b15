"""The parts of the case `interference`, and their goals: small writes beside other work, and with slow syncs."""

import contextlib
import functools
import json
import subprocess
from collections.abc import Iterator
from dataclasses import replace

from background_part import background
from kafka_parts import cluster
from programs import HERE, TARGET, Failure, last_words, running
from report import measure
from runner import output_of
from servers import Server
from summary import Figures
from table_parts import Measures, Parts, beside, cells
from table_rig import STEP_SECONDS_MAX, Rig

SMALL_LOADS = {
    "a lone record": "-workload callers",
    "the delivery of a job": "-workload delivery",
    "a put": "-workload lone-put",
    "a transaction": "-workload lone-transaction -partitions 2",
}
SLOW_SYNC_MS = 1


@contextlib.contextmanager
def importing(rig: Rig, system: str, server: Server) -> Iterator[Figures]:
    """Fills another topic at full speed. Gives the figures of that, which are there afterwards."""
    server = replace(server, topic=f"import-{server.topic}")
    command = rig.command(system, server, ["-workload=import", "-mode=log"])
    figures: Figures = {}
    with running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as (process, log):
        if not process.stdout.readline():
            raise Failure(f"the import did not start: {last_words(log)}")
        yield figures
        output, _ = process.communicate(timeout=STEP_SECONDS_MAX)
        if process.returncode != 0:
            raise Failure(f"the import failed: {last_words(log)}")
        figures |= json.loads(output)
    if system == "kafka":
        rig.servers.running_kafka().delete(server.topic)


def beside_kafka(rig: Rig) -> Measures:
    def turn(system: str, _: int) -> Figures:
        with rig.servers.start(system) as server, importing(rig, system, server) as bulk:
            small = rig.client(system, system, server, ["-workload=callers", "-mode=log"])
        return small | {"megabytes": bulk["megabytes"]}

    for round_number in range(rig.arguments.jvm_warm_ups):
        turn("kafka", round_number)
    runs = rig.in_turns(("kelda", "kafka"), turn)
    yield from beside("1. a lone record during an import, p50", "ms", runs, 0.8, "p50")
    yield from beside("1. a lone record during an import, p99", "ms", runs, 1.2, "p99")
    yield from beside("1. that import", "MB/s", runs, 1.4, "megabytes")


def beside_second_cluster(rig: Rig) -> Measures:
    """An import into a second cluster takes as much of the disk and the cores, but shares no queue of a node."""

    def turn(nodes: int, title: str, side: str, _: int) -> Figures:
        with cluster(rig, nodes) as own, cluster(rig, nodes) as second:
            with importing(rig, "kelda", own if side == "kelda" else second) as bulk:
                small = rig.client(f"{side}, {nodes}, {title}", "kelda", own, [*SMALL_LOADS[title].split()])
            return small | {"megabytes": bulk["megabytes"]}

    for nodes, size in ((1, "one node"), (3, "three nodes")):
        for title in SMALL_LOADS:
            runs = rig.in_turns(("kelda", "second"), functools.partial(turn, nodes, title))
            yield from beside(f"2. {title} during an import, {size}, p50", "ms", runs, 2, "p50")
            yield from cells(f"2. the import beside {title}, {size}", "MB/s", runs, "megabytes")


def slow_sync(rig: Rig) -> Measures:
    output_of(["make", "-sC", HERE, "target/slow_sync.so"], STEP_SECONDS_MAX)

    def turn(system: str, _: int) -> Figures:
        with rig.servers.start(system, [f"LD_PRELOAD={TARGET}/slow_sync.so"]) as server:
            # Redis has a connection for each caller.
            figures = rig.client(system, system, server, ["-workload=delivery", "-callers=200"])
        if figures["ack_p50"] < SLOW_SYNC_MS:
            raise Failure(f"{system} does not sync through the C library, so its syncs were not slowed")
        return figures

    runs = rig.in_turns(("kelda", "redis"), turn)
    yield from beside("3. slow syncs, ack, p50", "ms", runs, 1.3, "ack_p50")
    yield from beside("3. slow syncs, delivery from a queue, p50", "ms", runs, 1.2, "p50")
    yield measure("3. slow syncs, delivery from a queue, p99: Kelda", "ms", [it["p99"] for it in runs["kelda"]])


PARTS: Parts = {
    "kafka": (beside_kafka, "kafka"),
    "clusters": (beside_second_cluster, ""),
    "slow-sync": (slow_sync, "redis"),
    "background": (background, "seaweedfs"),
}
