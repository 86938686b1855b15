"""Brokers with a table of many keys, and the steps of go/peers/table_steps.go on them."""

import argparse
import contextlib
import json
import os
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from brokers import free_port, listening
from programs import TARGET
from report import number
from runner import output_of
from servers import Command, Server, Servers, kelda, nats
from summary import Figures

STEP_SECONDS_MAX = 180
# No disk here is as fast. Kafka's cleaner has no limit by default.
UNPACED = ("--compaction-bytes-per-second", "4GiB")


@dataclass(frozen=True)
class Table:
    """The topic of a running broker."""

    system: str
    server: Server
    keys: int
    # So many keys have a replaced record.
    updates: int


class Rig:
    """Starts brokers, and runs steps on them."""

    def __init__(self, servers: Servers, arguments: argparse.Namespace) -> None:
        self.servers, self.arguments = servers, arguments

    def step(self, table: Table, name: str, *flags: str) -> Figures:
        options: Command = ["-step", name, "-keys", str(table.keys), "-updates", str(table.updates), *flags]
        if self.servers.kafka:
            options += ["-kafka-data", self.servers.kafka.data]
        return self.client(f"{table.system}, {name}", table.system, table.server, options)

    def command(self, system: str, server: Server, options: Command) -> Command:
        broker = f"-system {system} -address {server.address} -pid {server.pid} -topic {server.topic}"
        return [TARGET / "go-peers", *broker.split(), "-seconds", str(self.arguments.seconds), *options]

    def client(
        self, title: str, system: str, server: Server, options: Command, timeout: float = STEP_SECONDS_MAX
    ) -> Figures:
        command = self.command(system, server, options)
        figures = dict(json.loads(output_of(command, timeout + 3 * self.arguments.seconds)))
        print(title, *(f"{name} {number(value)}" for name, value in figures.items()), sep=", ", file=sys.stderr)
        return figures

    def in_turns(
        self, sides: Iterable[str], run: Callable[[str, int], Figures], times: int = 1
    ) -> dict[str, list[Figures]]:
        """Runs each side once in each round. Every other round has the reverse order."""
        runs: dict[str, list[Figures]] = {side: [] for side in sides}
        for round_number in range(times * self.arguments.repeat):
            for side in reversed(runs) if round_number % 2 else runs:
                os.sync()
                runs[side].append(run(side, round_number))
        return runs

    @contextlib.contextmanager
    def directory(self) -> Iterator[Path]:
        with tempfile.TemporaryDirectory(dir=self.servers.disk) as name:
            yield Path(name)

    @contextlib.contextmanager
    def node(self, directory: Path, *flags: str, binary: Path | None = None) -> Iterator[Server]:
        """A node of Kelda, which gets `kill -9` afterwards."""
        port = free_port()
        with listening([*kelda(binary or self.servers.binary, directory, port), *flags], port) as process:
            yield Server(f"127.0.0.1:{port}", process.pid)

    @contextlib.contextmanager
    def filled(self, system: str, updates: int, flags: Iterable[str] = UNPACED) -> Iterator[Table]:
        """A table that is not compacted yet. The flags are those of Kelda."""
        with (
            self.directory() as directory,
            self.node(directory, *flags) if system == "kelda" else self.servers.start(system) as server,
        ):
            table = Table(system, server, self.arguments.keys, updates)
            self.step(table, "fill")
            yield table

    @contextlib.contextmanager
    def bucket(self, updates: int) -> Iterator[Table]:
        """NATS syncs each record alone, so it is filled without the fsync, and then starts again with it."""
        with self.directory() as directory:
            for fsync in (False, True):
                port = free_port()
                with listening(nats(directory, port, fsync), port) as process:
                    table = Table("nats", Server(f"127.0.0.1:{port}", process.pid), self.arguments.keys, updates)
                    if fsync:
                        yield table
                    else:
                        self.step(table, "fill")
                        process.terminate()
                        process.wait(STEP_SECONDS_MAX)


def resident_bytes(server: Server) -> int:
    """Resident memory without the pages of files, such as the program."""
    words = Path(f"/proc/{server.pid}/status").read_text().split()
    return int(words[words.index("RssAnon:") + 1]) * 1024
