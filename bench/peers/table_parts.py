"""The parts of the case `tables`, and their goals."""

import argparse
import contextlib
import functools
import operator
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from loads import CALLERS, SYSTEMS
from programs import FAILURES, HERE
from report import measure
from runner import INSTALL_SECONDS_MAX, output_of
from servers import MAKE_TARGETS, Servers
from summary import Figures
from table_rig import UNPACED, Rig, Table, resident_bytes

Measures = Iterator[dict[str, Any]]
Runs = dict[str, list[Figures]]
# Each with the names of its peers.
Parts = dict[str, tuple[Callable[[Rig], Measures], str]]

COLUMNS = SYSTEMS | {
    "etcd": "etcd",
    "earlier": "earlier build",
    "second": "second cluster",
    "kelda-streams": "Kelda with a stream for each",
}
GROWTH = 10
# A node returns its free pages after one whole interval of 10 s in which it was idle.
REST_SECONDS = 22
PLAIN_LOADS = {
    "200 callers": f"{CALLERS} -bytes 100",
    "one producer": "-workload stream",
    "one reader": "-workload read -backlog 50000",
}


def cells(row: str, unit: str, runs: Runs, figure: str) -> Measures:
    for side, figures in runs.items():
        yield measure(f"{row}: {COLUMNS[side]}", unit, [it[figure] for it in figures])


def beside(row: str, unit: str, runs: Runs, goal: float, figure: str = "rate") -> Measures:
    """A figure of Kelda and one other side, and their ratio in each round. The goal of a time is an upper bound."""
    yield from cells(row, unit, runs, figure)
    (other,) = runs.keys() - {"kelda"}
    ratios = map(operator.truediv, *([it[figure] for it in runs[side]] for side in ("kelda", other)), strict=True)
    bound = {"at_most" if unit == "ms" else "at_least": goal}
    yield measure(f"{row}: ratio", f"x {COLUMNS[other]}", ratios, **bound)


def produce(rig: Rig) -> Measures:
    def turn(system: str, _: int) -> Figures:
        with rig.filled(system, rig.arguments.keys // 2) as table:
            return rig.step(table, "produce")

    for round_number in range(rig.arguments.jvm_warm_ups):
        turn("kafka", round_number)
    runs = rig.in_turns(("kelda", "kafka"), turn)
    yield from beside("1. produce while compacting", "records/s", runs, 1)
    yield from cells("1. that pass", "s", runs, "pass")


def read(rig: Rig) -> Measures:
    updates = rig.arguments.keys // 2
    with rig.filled("kelda", updates) as kelda, rig.filled("kafka", updates) as kafka:
        tables = {"kelda": kelda, "kafka": kafka}
        for table in tables.values():
            rig.step(table, "compact")
        for table in [kelda, *[kafka] * rig.arguments.jvm_warm_ups]:
            rig.step(table, "scan")
        runs = rig.in_turns(tables, lambda system, _: rig.step(tables[system], "scan"))
    yield from beside("2. read a compacted topic", "records/s", runs, 0.7)


def keys(rig: Rig) -> Measures:
    with rig.filled("kelda", updates=1) as kelda, rig.bucket(updates=1) as nats:
        tables, rounds = {"kelda": kelda, "nats": nats}, f"-rounds={rig.arguments.repeat}"
        # A pass packs smaller carries for a topic that has its index.
        for step in ("index", "compact", "await"):
            rig.step(kelda, step)
        # NATS has just started, and loads its blocks at their first use.
        rig.step(nats, "get")
        runs = rig.in_turns(tables, lambda system, _: rig.step(tables[system], "get"))
        yield from beside("3. gets by 200 callers", "calls/s", runs, 0.6)
        runs = rig.in_turns(tables, lambda system, at: rig.step(tables[system], "write", f"-round={at}", rounds))
        yield from beside("4. 200 conditional writers", "calls/s", runs, 1.5)


def latency(rig: Rig) -> Measures:
    runs = []
    for _ in range(rig.arguments.repeat):
        with rig.filled("kelda", rig.arguments.keys // 2, flags=()) as table:
            runs.append(rig.step(table, "latency"))
    yield measure("ack p99 without a pass", "ms", [it["before"] for it in runs])
    yield measure("ack p99 during a pass", "ms", [it["during"] for it in runs])
    yield measure("ack p99 during a pass, beside none", "x", [it["during"] / it["before"] for it in runs], at_most=2)
    yield measure("that pass, at the default pace", "s", [it["pass"] for it in runs])


def restarted(rig: Rig, stack: contextlib.ExitStack, count: int) -> tuple[Table, Figures]:
    """Fills and compacts a table, kills its node, and starts one that stays."""
    directory = stack.enter_context(rig.directory())
    with rig.node(directory, *UNPACED) as server:
        table = Table("kelda", server, count, count // 10)
        rig.step(table, "fill")
        rig.step(table, "index")
        rig.step(table, "await")
        figures = rig.step(table, "compact")
    start = time.monotonic()
    table = replace(table, server=stack.enter_context(rig.node(directory)))
    own = rig.step(table, "await")["index_bytes"]
    return table, figures | {"start": time.monotonic() - start, "own": own, "loaded": resident_bytes(table.server)}


def scale(rig: Rig) -> Measures:
    few = rig.arguments.keys
    runs: dict[int, list[Figures]] = {few: [], GROWTH * few: []}
    with contextlib.ExitStack() as stack:
        empty = stack.enter_context(rig.node(stack.enter_context(rig.directory())))
        nodes = [restarted(rig, stack, count) for count in [*[few] * rig.arguments.repeat, GROWTH * few]]
        time.sleep(REST_SECONDS)
        floor = resident_bytes(empty)
        for table, figures in nodes:
            memory = {"rested": resident_bytes(table.server) - floor, "loaded": figures["loaded"] - floor}
            runs[table.keys].append(figures | memory)
    for figure, row, unit, goal in (
        ("pass", "a pass without pacing", "s", None),
        ("start", "start until keys are served", "s", 3),
        ("rested", "resident memory at rest", "B a key", 64),
        ("loaded", "resident memory right after the start", "B a key", None),
        ("own", "memory that the index reports", "B a key", None),
    ):
        for count, rounds in runs.items():
            values = [it[figure] / (1 if unit == "s" else count) for it in rounds]
            yield measure(f"{row}, {count:,} keys", unit, values, at_most=goal if count == few else None)
        if figure in ("pass", "start", "rested"):
            small, large = (statistics.median(it[figure] for it in rounds) for rounds in runs.values())
            yield measure(f"{row}, growth with {GROWTH} times the keys", "x", [large / small], at_most=GROWTH)


def plain(rig: Rig, row: str = "5. plain topic", goal: float = 0.97, loads: dict[str, str] = PLAIN_LOADS) -> Measures:
    binaries = {"kelda": rig.servers.binary, "earlier": rig.arguments.earlier.resolve()}

    def turn(title: str, side: str, _: int) -> Figures:
        with rig.directory() as directory, rig.node(directory, binary=binaries[side]) as server:
            return rig.client(f"{side}, {title}", "kelda", server, [*loads[title].split()])

    for title in loads:
        runs = rig.in_turns(binaries, functools.partial(turn, title))
        yield from beside(f"{row}, {title}", "records/s", runs, goal)


PARTS: Parts = {
    "produce": (produce, "kafka"),
    "read": (read, "kafka"),
    "keys": (keys, "nats"),
    "latency": (latency, ""),
    "scale": (scale, ""),
    "plain": (plain, ""),
}


def run(servers: Servers, arguments: argparse.Namespace) -> tuple[list[dict[str, Any]], list[str]]:
    """Returns the figures, and the parts that have failed. The others go on."""
    measures, faults = [], []
    for name, (part, peer) in arguments.turns.items():
        start = time.monotonic()
        if peer != "kafka":
            servers.stop_kafka()
        try:
            targets = [MAKE_TARGETS[it] for it in peer.split() if it in MAKE_TARGETS]
            output_of(["make", "-sC", HERE, "go-peers", *targets], INSTALL_SECONDS_MAX)
            measures += [it | {"part": name} for it in part(Rig(servers, arguments))]
        except FAILURES as failure:
            print(f"{failure}\nFAILED: {name}", file=sys.stderr)
            faults.append(name)
        print(f"the part {name} took {time.monotonic() - start:.0f} s", file=sys.stderr)
    return measures, faults
