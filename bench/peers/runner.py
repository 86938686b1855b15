"""Runs the nine cases on all systems, through their Go clients."""

import argparse
import json
import subprocess
import sys
from typing import Any

import summary
from loads import SYSTEMS, Load
from programs import FAILURES, HERE, TARGET, Failure
from report import number
from servers import MAKE_TARGETS, Command, Server, Servers

INSTALL_SECONDS_MAX = 1200


def output_of(command: Command, timeout: float) -> str:
    ended = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False)
    if ended.returncode != 0:
        raise Failure((ended.stdout + ended.stderr)[-2000:].strip())
    return ended.stdout


class Benchmark:
    """Runs the systems in turns. One that fails loses its figures of that load, and the others go on."""

    def __init__(self, servers: Servers, arguments: argparse.Namespace) -> None:
        self.servers, self.arguments = servers, arguments
        self.timeout = 30 + 15 * arguments.seconds
        self.runs: summary.Runs = {turn: [] for turn in arguments.turns}
        self.faults: list[str] = []

    def fail(self, turns: list[summary.Turn], fault: str, failure: Exception) -> None:
        print(f"{failure}\nFAILED: {fault}", file=sys.stderr)
        self.faults.append(fault)
        for turn in turns:
            del self.runs[turn]

    def install(self) -> None:
        for system, name in SYSTEMS.items():
            turns = [turn for turn in self.runs if turn[1] == system]
            if turns and system != "bench":
                targets = ["go-peers", *MAKE_TARGETS.get(system, "").split()]
                try:
                    output_of(["make", "-sC", HERE, *targets], INSTALL_SECONDS_MAX)
                except FAILURES as failure:
                    self.fail(turns, f"the installation for {name}", failure)

    def run(self) -> None:
        # Kafka stays once it has started, so the cases without it come first.
        with_kafka = {load.case for load, system in self.runs if system == "kafka"}
        for case in sorted({load.case for load, _ in self.runs}, key=lambda case: (case in with_kafka, case)):
            for round_number in range(-self.arguments.jvm_warm_ups, self.arguments.repeat):
                for load, system in list(self.runs):
                    if load.case == case and (round_number >= 0 or system == "kafka"):
                        self.take_turn(load, system, counts=round_number >= 0)

    def take_turn(self, load: Load, system: str, counts: bool) -> None:
        title = f"{SYSTEMS[system]} in case {load.case} ({load.title})"
        try:
            with self.servers.start(system) as server:
                figures = self.kelda_bench(load, server) if system == "bench" else self.go_client(load, system, server)
        except FAILURES as failure:
            self.fail([(load, system)], title, failure)
            return
        values = ", ".join(f"{name} {number(value)}" for name, value in figures.items())
        print(f"{title}{'' if counts else ', warm-up'}: {values}", file=sys.stderr)
        if counts:
            self.runs[load, system].append(figures)

    def go_client(self, load: Load, system: str, server: Server) -> summary.Figures:
        broker = f"-system {system} -address {server.address} -pid {server.pid} -topic {server.topic}"
        flags = f"{broker} {load.flags} -seconds {self.arguments.seconds} -backlog {load.backlog}"
        return dict(json.loads(output_of([TARGET / "go-peers", *flags.split()], self.timeout)))

    def kelda_bench(self, load: Load, server: Server) -> summary.Figures:
        seconds = self.arguments.seconds
        for template in load.bench:
            words = template.format(seconds=seconds, count=int(load.backlog * seconds))
            words += f" --context none --server {server.address} --topic {server.topic} --output json"
            answer = json.loads(output_of([self.servers.binary, "bench", *words.split()], self.timeout))
            if answer["errors"] or not answer["records"]:
                raise Failure(f"errors, or no record: {answer}")
        # Its own bytes include the framing where it unpacks nothing. The loads in MB/s have values of 1 KiB.
        rate = answer["records_per_second"]
        figures = {"rate": rate, "megabytes": rate * 1024 / 1e6, **(answer.get("latency_ms") or {})}
        return {name: figures[name] for name in load.figures}


def run(servers: Servers, arguments: argparse.Namespace) -> tuple[list[dict[str, Any]], list[str]]:
    """Returns the figures, and the runs that have failed."""
    benchmark = Benchmark(servers, arguments)
    print("installing", file=sys.stderr)
    benchmark.install()
    benchmark.run()
    return [*summary.rows(benchmark.runs), *summary.costs(benchmark.runs)], benchmark.faults
