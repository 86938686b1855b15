"""Measures Kelda beside NATS, Kafka, Redis and RabbitMQ, and writes bench/results/peers.json."""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import summary
from loads import LOADS, SYSTEMS, Load
from programs import HERE, TARGET, Failure
from report import line, number
from servers import MAKE_TARGETS, Command, Server, Servers

FAILURES = (Failure, OSError, subprocess.SubprocessError)
# The data of one run is deleted before the next. No broker here writes faster than this.
BYTES_PER_SECOND_MAX = 2e9
INSTALL_SECONDS_MAX = 1200


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -B bench/peers", description=__doc__)
    cases = sorted({load.case for load in LOADS})
    parser.add_argument("--kelda", type=Path, required=True, metavar="BINARY", help="a release build of kelda")
    parser.add_argument("--case", type=int, choices=cases, nargs="+", action="extend", help="default: all")
    parser.add_argument("--system", choices=SYSTEMS, nargs="+", action="extend", help="default: all")
    parser.add_argument("--seconds", type=float, default=3, help="of each run; backlogs grow with it (default: 3)")
    parser.add_argument("--repeat", type=int, default=3, help="runs of each figure (default: 3)")
    parser.add_argument("--jvm-warm-ups", type=int, default=5, help="uncounted runs of a load on Kafka (default: 5)")
    parser.add_argument("--disk", type=Path, default=TARGET, help="directory on the disk to measure")
    parser.add_argument("--results", default=HERE.parent / "results", help="directory of peers.json; - only prints")
    arguments = parser.parse_args()
    if arguments.seconds <= 0 or arguments.repeat < 1:
        parser.error("--seconds and --repeat must be above 0")
    if not arguments.kelda.is_file():
        parser.error(f"{arguments.kelda} does not exist: run `cargo build --release -p kelda-cli`")
    TARGET.mkdir(exist_ok=True)
    needed = BYTES_PER_SECOND_MAX * (1 + arguments.seconds)
    if not arguments.disk.is_dir() or shutil.disk_usage(arguments.disk).free < needed:
        parser.error(f"--disk must be a directory with {needed / 1e9:.0f} GB of free space")
    arguments.turns = [
        (load, system)
        for load in LOADS
        for system in load.systems
        if load.case in (arguments.case or cases) and system in (arguments.system or SYSTEMS)
    ]
    if not arguments.turns:
        parser.error("none of these systems takes part in these cases")
    return arguments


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


def main() -> int:
    """Returns 1 if a system has failed. A missed goal is no failure."""
    arguments = parse_arguments()
    # The broker runs with its defaults, whatever the shell has set.
    for name in [name for name in os.environ if name.startswith(("KELDA_", "OTEL_"))]:
        del os.environ[name]
    # Unwinding ends the brokers and deletes their data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with Servers(arguments.kelda.resolve(), arguments.disk.resolve()) as servers:
        benchmark = Benchmark(servers, arguments)
        print("installing", file=sys.stderr)
        benchmark.install()
        benchmark.run()
    print(*map(line, summary.rows(benchmark.runs)), *(f"FAILED: {it}" for it in benchmark.faults), sep="\n")
    if arguments.results != "-" and benchmark.runs:
        summary.write(arguments, benchmark.runs, benchmark.faults)
    return int(bool(benchmark.faults))
