"""Nodes with a bucket, and the commands that the case `tiering` runs on them."""

import contextlib
import http.client
import json
import os
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from brokers import free_port, listening, wait_until
from bucket import LOCATION, environment
from programs import Failure
from runner import output_of
from servers import Command, Server
from summary import Figures
from table_rig import Rig

# Enough for 10 GiB at 10 MB/s.
SECONDS_MAX = 1100
POLL_SECONDS = 0.25
# A node is idle once it has used less than this share of a core for so long.
IDLE_SHARE, IDLE_SECONDS = 0.02, 3


@dataclass(frozen=True)
class Node:
    """A running node with --tier."""

    rig: Rig
    server: Server

    def run(self, words: str) -> str:
        connection = ["--context=none", f"--server={self.server.address}"]
        return output_of([self.rig.servers.binary, *words.split(), *connection], SECONDS_MAX)

    def ask(self, words: str) -> dict[str, Any]:
        return dict(json.loads(self.run(f"{words} --output=json")))

    def bench(self, words: str, more_seconds: float = 0) -> Figures:
        answer = self.ask(f"bench {words} --seconds={self.rig.arguments.seconds + more_seconds}")
        if answer["errors"] or not answer["records"]:
            raise Failure(f"errors, or no record: {answer}")
        return {"megabytes": answer["bytes_per_second"] / 1e6, **(answer.get("latency_ms") or {})}

    def fill(self, topic: str, records: int, *flags: str) -> None:
        """Creates an untiered topic with values of 1 KiB."""
        options: Command = ["-workload=store", f"-topic={topic}", f"-records={records}", *flags]
        self.rig.client(f"fill {topic}", "kelda", self.server, options, SECONDS_MAX)

    def read(self, topic: str, records: int) -> Figures:
        options: Command = ["-workload=read-once", "-exists", f"-topic={topic}", f"-records={records}"]
        return self.rig.client(f"read {topic}", "kelda", self.server, options, SECONDS_MAX)

    def partitions(self, topic: str) -> list[dict[str, Any]]:
        return list(self.ask(f"topic describe {topic}")["partitions"])

    def make_cold(self, topic: str) -> None:
        self.run(f"topic alter {topic} --tiered --local-retention=1s")
        self.wait_for_tier(topic, lambda it: it["tier"]["local_start_offset"] == it["end_offset"])

    def wait_for_tier(self, topic: str, is_done: Callable[[dict[str, Any]], bool]) -> None:
        deadline = time.monotonic() + SECONDS_MAX
        while late := [it for it in self.partitions(topic) if not (it.get("tier") and is_done(it))]:
            if time.monotonic() > deadline:
                raise Failure(f"waited in vain for the uploads of {topic}: {late[0]}")
            time.sleep(POLL_SECONDS)

    def settle(self) -> None:
        """Waits until the work that follows a start is done."""

        def is_idle() -> bool:
            before = self.cpu_seconds()
            time.sleep(IDLE_SECONDS)
            return self.cpu_seconds() - before < IDLE_SHARE * IDLE_SECONDS

        wait_until(is_idle, "the node is idle")

    def fetched_bytes(self) -> float:
        with contextlib.closing(http.client.HTTPConnection(self.server.address, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
        return sum(float(it) for it in re.findall(r'kelda_tier_transferred_bytes_total\{.*"get".*\} (\S+)', text))

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.server.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def serve(rig: Rig, store_port: int, directory: Path, port: int, cluster_port: int = 0) -> Command:
    flags = f"serve --port={port} --cluster-port={cluster_port} --tier={LOCATION}"
    return [*environment(store_port), rig.servers.binary, *flags.split(), "--data-dir", directory]


@contextlib.contextmanager
def tiered_node(
    rig: Rig, store_port: int, *flags: str, cluster_port: int = 0, directory: Path | None = None
) -> Iterator[Node]:
    """Gives a node once it can use the store. It stops cleanly if the caller keeps its directory."""
    port = free_port()
    with (
        contextlib.nullcontext(directory) if directory else rig.directory() as data,
        listening([*serve(rig, store_port, data, port, cluster_port), *flags], port) as process,
    ):
        node = Node(rig, Server(f"127.0.0.1:{port}", process.pid))
        node.run("cluster health --wait --timeout=2m")
        wait_until(lambda: f"{LOCATION} (ok)" in node.run("cluster status"), "the node can use the store")
        yield node
        if directory:
            process.terminate()
            process.wait(SECONDS_MAX)
