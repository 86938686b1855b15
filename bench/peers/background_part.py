"""The part `background` of the case `interference`: acks beside a compaction, a backup and an upload."""

import contextlib
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import replace

from bucket import seaweed
from programs import Failure, last_words, running
from servers import Command
from summary import Figures
from table_parts import Measures
from table_rig import Rig, Table
from tier_parts import ratio, sides
from tier_rig import Node, tiered_node

BACKUP_MIB_PER_SECOND = 50
# The history must outlast the acks, with their warm-up and the start of their client.
SPARE_SECONDS = 5
NONE, ALL = "nothing", "all three"


@contextlib.contextmanager
def throughout(command: Command) -> Iterator[None]:
    """Runs a program that must not end before its caller does."""
    with running(command) as (process, log):
        yield
        if process.poll() is not None:
            raise Failure(f"the background work has ended before the acks: {last_words(log)}")


def compaction(node: Node) -> AbstractContextManager[None]:
    keys = node.rig.arguments.keys
    step: Command = ["-step=compact", f"-keys={keys}", f"-updates={keys // 2}"]
    return throughout(node.rig.command("kelda", replace(node.server, topic="table"), step))


@contextlib.contextmanager
def backup(node: Node) -> Iterator[None]:
    flags = f"--topic=history --rate={BACKUP_MIB_PER_SECOND}MiB --context=none --server={node.server.address}"
    binary = node.rig.servers.binary
    with node.rig.directory() as target, throughout([binary, "backup", "create", target, *flags.split()]):
        yield


@contextlib.contextmanager
def upload(node: Node) -> Iterator[None]:
    node.run("topic alter history --tiered")
    yield
    (partition,) = node.partitions("history")
    if not 0 < partition["tier"]["uploaded_end_offset"] < partition["end_offset"]:
        raise Failure(f"the upload did not last as long as the acks: {partition}")


WORK = {"a compaction": compaction, "a backup": backup, "an upload": upload}


def background(rig: Rig) -> Measures:
    def turn(side: str, _: int) -> Figures:
        with tiered_node(rig, store) as node, ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
            node.fill("history", int(rig.arguments.seconds + SPARE_SECONDS) * BACKUP_MIB_PER_SECOND * 1024)
            keys = rig.arguments.keys
            rig.step(Table("kelda", replace(node.server, topic="table"), keys, keys // 2), "fill")
            os.sync()
            # The acks come first, since an idle node does not pace its work.
            acks = pool.submit(rig.client, side, "kelda", node.server, ["-workload=delivery", "-mode=log"])
            for name, work in WORK.items():
                if side in (name, ALL):
                    stack.enter_context(work(node))
            return acks.result()

    with seaweed() as store:
        runs = rig.in_turns((NONE, *WORK, ALL), turn)
    row = "ack p99 beside background work"
    yield from sides(row, "ms", runs, "ack_p99")
    for side in (*WORK, ALL):
        yield from ratio(row, runs, "ack_p99", (side, NONE), at_most=3 if side == ALL else 2)
