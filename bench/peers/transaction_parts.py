"""The parts of the case `transactions`, and their goals."""

import functools

from kafka_parts import lone_node
from report import measure
from summary import Figures
from table_parts import PLAIN_LOADS, Measures, Parts, Runs, beside, cells, plain
from table_rig import Rig

LOADS = {
    "200 callers": PLAIN_LOADS["200 callers"],
    "one producer": PLAIN_LOADS["one producer"],
    "eight workers of a queue": "-workload settle -backlog 100000 -partitions 8 -routing turn -bytes 100",
}


def on_both(rig: Rig, flags: str) -> Runs:
    def turn(system: str, _: int) -> Figures:
        with rig.servers.start(system) as server:
            return rig.client(f"{system}, {flags}", system, server, ["-mode=log", *flags.split()])

    for round_number in range(rig.arguments.jvm_warm_ups):
        turn("kafka", round_number)
    return rig.in_turns(("kelda", "kafka"), turn)


def workers(rig: Rig) -> Measures:
    runs = on_both(rig, "-workload transform -partitions 10 -routing turn -backlog 60000")
    yield from beside("1. eight workers", "transactions/s", runs, 2)
    yield from cells("1. eight workers, CPU of the broker", "µs a transaction", runs, "broker_cpu_us")
    yield from beside("2. until their outputs are visible, p50", "ms", runs, 0.6, "p50")


def bulk(rig: Rig) -> Measures:
    yield from beside("3. transactions of 1 MiB", "MB/s", on_both(rig, "-workload bulk"), 1, "megabytes")


def beside_open(rig: Rig) -> Measures:
    """Only a Kafka client can keep a transaction open."""

    def turn(workload: str, _: int) -> Figures:
        with lone_node(rig) as server:
            return rig.client(workload, "kafka", server, ["-mode=log", f"-workload={workload}"])

    without, with_open = rig.in_turns(("delivery", "delivery-beside-open"), turn).values()
    row = "4. delivery beside an open transaction, p50"
    yield measure(f"{row}: Kelda", "ms", [it["p50"] for it in with_open])
    ratios = [own["p50"] / other["p50"] for own, other in zip(with_open, without, strict=True)]
    yield measure(f"{row}: ratio", "x without", ratios, at_most=1.1)


PARTS: Parts = {
    "workers": (workers, "kafka"),
    "bulk": (bulk, "kafka"),
    "open": (beside_open, ""),
    "plain": (functools.partial(plain, row="5. without transactions", loads=LOADS), ""),
}
