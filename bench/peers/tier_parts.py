"""The parts of the case `tiering`, and their goals."""

import contextlib
import itertools
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from brokers import free_port, wait_until
from bucket import Proxy, seaweed, succeeds
from kafka_parts import free_cluster_port
from programs import Failure, running
from report import measure
from servers import Server
from summary import Figures
from table_parts import Measures, Parts, Runs
from table_rig import Rig, resident_bytes
from tier_rig import SECONDS_MAX, Node, serve, tiered_node

GIB_RECORDS = 1 << 20
SEGMENT_BYTES = 16 << 20
DELAY_SECONDS = 0.03
# That of `kelda bench`.
WARM_UP_SECONDS = 1
MOVED_GIB = 10
FEW_OBJECTS, MANY_OBJECTS = 1000, 100_000
STARTS_PER_ROUND = 5
# Longer than the intervals of a node's background work.
IDLE_SECONDS = 35
SWEEP_SECONDS = 10
# Shortens the wait until a topic is cold.
PROMPT = "--retention-interval=1s"


def sides(row: str, unit: str, runs: Runs, figure: str) -> Measures:
    for side, rounds in runs.items():
        if figure in rounds[0]:
            yield measure(f"{row}, {side}", unit, [it[figure] for it in rounds])


def ratio(row: str, runs: Runs, figure: str, pair: tuple[str, str], **goal: float) -> Measures:
    own, other = pair
    ratios = [one[figure] / two[figure] for one, two in zip(runs[own], runs[other], strict=True)]
    yield measure(f"{row}, {own} / {other}", "x", ratios, **goal)


def produce(rig: Rig) -> Measures:
    unlimited = "tiered without a limit"

    def turn(side: str, _: int) -> Figures:
        flags = ["--tier-upload-bytes-per-second=0"] if side == unlimited else []
        with tiered_node(rig, store, *flags) as node:
            node.run(f"topic create load {'' if side == 'untiered' else '--tiered'}")
            figures = node.bench("produce --topic=load")
            if side != "untiered":
                (partition,) = node.partitions("load")
                figures["uploaded"] = 100 * partition["tier"]["uploaded_end_offset"] / partition["end_offset"]
                if not figures["uploaded"]:
                    raise Failure("the node has uploaded nothing")
            return figures

    pair = ("tiered", "untiered")
    with seaweed() as store:
        runs = rig.in_turns((*pair, unlimited), turn)
    yield from sides("produce", "MB/s", runs, "megabytes")
    yield from ratio("produce", runs, "megabytes", pair, at_least=0.7)
    yield from ratio("produce", runs, "megabytes", (unlimited, "untiered"))
    yield from sides("ack p99", "ms", runs, "p99")
    yield from ratio("ack p99", runs, "p99", pair, at_most=2)
    yield from sides("records uploaded by the last ack", "%", runs, "uploaded")


def read(rig: Rig) -> Measures:
    delayed = f"cold with {DELAY_SECONDS * 1000:g} ms"

    def turn(side: str, _: int) -> Figures:
        proxy.delay_seconds = DELAY_SECONDS if side == delayed else 0
        proxy.take_counts()
        figures = node.read(side.split(maxsplit=1)[0], GIB_RECORDS)
        figures["cpu"] = figures["broker_cpu_us"] * GIB_RECORDS / 1e6
        counts = proxy.take_counts()
        if side == "warm":
            return figures
        if counts["bytes"] < 2**29:
            raise Failure(f"less than half of a cold read came from the store: {counts}")
        return figures | {"gets": counts["GET"], "fetched": counts["bytes"] / 2**30}

    with seaweed() as store, Proxy(store) as proxy, tiered_node(rig, proxy.port, PROMPT) as node:
        for topic in ("cold", "warm"):
            node.fill(topic, GIB_RECORDS)
        node.read("warm", GIB_RECORDS)
        proxy.take_counts()
        before = node.cpu_seconds()
        node.make_cold("cold")
        yield measure("CPU of the node for an upload", "s a GiB", [node.cpu_seconds() - before])
        counts = proxy.take_counts()
        yield measure("PUTs of an upload", "a GiB", [counts["PUT"]])
        yield measure("other requests of an upload", "a GiB", [counts["requests"] - counts["PUT"]])
        runs = rig.in_turns(("warm", "cold", delayed), turn)
    yield from sides("read", "MB/s", runs, "megabytes")
    yield from ratio("read", runs, "megabytes", ("cold", "warm"), at_least=0.5)
    yield from ratio("read", runs, "megabytes", (delayed, "cold"), at_least=0.7)
    yield from sides("CPU of the node for a read", "s a GiB", runs, "cpu")
    yield measure("GETs of a cold read", "a GiB", [it["gets"] for it in runs["cold"] + runs[delayed]], at_most=400)
    yield from sides("fetched from the store", "GiB a GiB", runs, "fetched")


def deliver_beside(node: Node, delivery: str, topic: str) -> Figures:
    with ThreadPoolExecutor() as pool:
        backlog = pool.submit(node.bench, f"consume --topic={topic}", more_seconds=3)
        delivered = pool.submit(node.bench, delivery)
        # The other reader has no limit before the first live record, nor after the last.
        time.sleep(WARM_UP_SECONDS / 2)
        before, start = node.fetched_bytes(), time.monotonic()
        figures = delivered.result()
        fetched = (node.fetched_bytes() - before) / (time.monotonic() - start) / 1e6
        if backlog.done():
            raise Failure(f"the other reader has ended before the live one: {backlog.result()}")
        read = backlog.result()["megabytes"]
        return figures | {"backlog": fetched if topic == "cold" else read}


def live(rig: Rig) -> Measures:
    cold, warm = "beside 100 cold partitions", "beside 100 warm partitions"
    limits = {f"{cold} at 4 MiB/s": "4MiB", f"{cold} without a limit": "0"}
    numbers = itertools.count()

    def turn(side: str, _: int) -> Figures:
        delivery = f"delivery --mode=log --create --topic=live-{next(numbers)}"
        flags = [f"--tier-read-bytes-per-second={limits[side]}"] if side in limits else []
        with tiered_node(rig, store, PROMPT, *flags, directory=directory) as node:
            node.settle()
            if side == "alone":
                return node.bench(delivery)
            return deliver_beside(node, delivery, "warm" if side == warm else "cold")

    with seaweed() as store, rig.directory() as directory:
        with tiered_node(rig, store, PROMPT, directory=directory) as filled:
            for topic in ("cold", "warm"):
                filled.fill(topic, GIB_RECORDS, "-partitions=100", "-routing=turn")
            filled.make_cold("cold")
        runs = rig.in_turns(("alone", cold, warm, *limits), turn)
    yield from sides("delivery p99", "ms", runs, "p99")
    yield from ratio("delivery p99", runs, "p99", (cold, "alone"), at_most=2)
    for side in (warm, *limits):
        yield from ratio("delivery p99", runs, "p99", (side, "alone"))
    yield from sides("rate of the other reader", "MB/s", runs, "backlog")


def drain(target: Node, source: str) -> Figures:
    (before,) = target.partitions("load")
    os.sync()
    start = time.monotonic()
    target.run(f"cluster drain {source} --wait")
    seconds = time.monotonic() - start
    if target.partitions("load")[0]["leader_id"] == before["leader_id"]:
        raise Failure(f"the drain of {source} has not moved the partition")
    return {"seconds": seconds}


def move(rig: Rig) -> Measures:
    """The same partition moves there and back, so that it is filled only once."""
    records, seed = MOVED_GIB * GIB_RECORDS, free_cluster_port()
    with seaweed() as store, tiered_node(rig, store, "--node-id=first", cluster_port=seed) as first:
        first.fill("load", records)
        flags = ("--node-id=second", f"--seeds=127.0.0.1:{seed}")
        with tiered_node(rig, store, *flags, cluster_port=free_cluster_port()) as second:
            runs = {"untiered": [drain(second, "first")]}
            second.run("topic alter load --tiered")
            second.wait_for_tier("load", lambda it: it["tier"]["pending_bytes"] < SEGMENT_BYTES)
            second.run("cluster drain first --undo")
            runs["tiered"] = [drain(first, "second")]
            first.read("load", records)
    row = f"move of {MOVED_GIB} GiB"
    yield from sides(row, "s", runs, "seconds")
    yield from ratio(row, runs, "seconds", ("tiered", "untiered"), at_most=0.1)


def idle(rig: Rig) -> Measures:
    records, flags = GIB_RECORDS // 16, (PROMPT, "--tier-delete-delay=1s")
    with seaweed() as store, Proxy(store) as proxy, tiered_node(rig, proxy.port, *flags) as node:
        node.fill("load", records)
        node.make_cold("load")
        node.read("load", records)
        time.sleep(SWEEP_SECONDS)
        proxy.take_counts()
        time.sleep(IDLE_SECONDS)
        yield measure(f"requests in {IDLE_SECONDS} idle seconds", "", [proxy.take_counts()["requests"]], at_most=0)


def restart(rig: Rig, store: int, directory: Path) -> Figures:
    port, start = free_port(), time.monotonic()
    with running(serve(rig, store, directory, port)) as (process, _):
        wait_until(lambda: succeeds(port, "POST", "/topics/load", b"first"), "the node takes a record", pause=0.001)
        seconds = time.monotonic() - start
        time.sleep(0.5)
        memory = resident_bytes(Server(f"127.0.0.1:{port}", process.pid))
        process.terminate()
        process.wait(SECONDS_MAX)
    return {"start": seconds * 1000, "memory": memory / 2**20}


def objects(rig: Rig) -> Measures:
    """Both nodes get the same batches of one record, so that only the number of objects differs."""
    counts = {f"{count:,} objects": count for count in (FEW_OBJECTS, MANY_OBJECTS)}
    with seaweed() as store, Proxy(store) as proxy, contextlib.ExitStack() as stack:
        directories = {side: stack.enter_context(rig.directory()) for side in counts}
        for side, count in counts.items():
            size = f"--tier-segment-bytes={MANY_OBJECTS // count}KiB"
            with tiered_node(rig, proxy.port, PROMPT, size, directory=directories[side]) as node:
                node.fill("load", MANY_OBJECTS, "-batch-bytes=1024")
                proxy.take_counts()
                node.make_cold("load")
                if not count <= (puts := proxy.take_counts()["PUT"]) <= 1.1 * count:
                    raise Failure(f"the node has put {puts} objects, not {count}")
                # The record that ends a start must not cause an upload.
                node.run("topic alter load --local-retention=forever")
        runs = rig.in_turns(counts, lambda side, _: restart(rig, store, directories[side]), STARTS_PER_ROUND)
    few, many = counts
    for figure, unit in (("memory", "MiB"), ("start", "ms")):
        yield from sides(figure, unit, runs, figure)
        yield from ratio(figure, runs, figure, (many, few), at_most=1.1)
    added = [(more["memory"] - less["memory"]) * 2**20 for less, more in zip(runs[few], runs[many], strict=True)]
    yield measure("memory for each further object", "B", [it / (MANY_OBJECTS - FEW_OBJECTS) for it in added])


PARTS: Parts = {part.__name__: (part, "seaweedfs") for part in (produce, read, live, move, idle, objects)}
