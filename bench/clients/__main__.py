"""Measures Kelda's clients beside the clients of Kafka and NATS, and writes bench/results/clients.json."""

import argparse
import contextlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

import brokers
import report
from programs import CLIENTS, HERE, TARGET, Failure, Program

# The data of one run is deleted before the next. No broker here writes faster than this.
BYTES_PER_SECOND_MAX = 2e9
# The first records on a new connection to a new broker do not count for the latency.
LATENCY_WARM_UP = 200
JVM_WARM_UP_RUNS = 3
FAILURES = (Failure, OSError, subprocess.SubprocessError)


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python3 -B bench/clients", description=__doc__)
    languages = list(report.LANGUAGES)
    parser.add_argument("--kelda", type=Path, required=True, metavar="BINARY", help="a release build of kelda")
    parser.add_argument("--language", choices=languages, action="append", help="may be repeated (default: all)")
    parser.add_argument("--seconds", type=float, default=2, help="of producing in each run (default: 2)")
    parser.add_argument("--repeat", type=int, default=3, help="runs of each figure (default: 3)")
    parser.add_argument("--disk", type=Path, default=TARGET, help="directory on the disk to measure")
    parser.add_argument("--results", type=Path, default=HERE.parent / "results", help="directory of clients.json")
    arguments = parser.parse_args()
    if arguments.seconds <= 0 or arguments.repeat < 1:
        parser.error("--seconds and --repeat must be above 0")
    if not arguments.kelda.is_file():
        parser.error(f"{arguments.kelda} does not exist: run `cargo build --release -p kelda-cli`")
    TARGET.mkdir(exist_ok=True)
    needed = 2e9 + BYTES_PER_SECOND_MAX * arguments.seconds
    if shutil.disk_usage(arguments.disk).free < needed:
        parser.error(f"--disk needs {needed / 1e9:.0f} GB of free space")
    arguments.kelda = arguments.kelda.resolve()
    return arguments


class Benchmark:
    """Runs the clients in turns, and collects their figures."""

    def __init__(self, stack, arguments):
        self.stack, self.binary, self.seconds = stack, arguments.kelda, arguments.seconds
        self.disk = stack.enter_context(tempfile.TemporaryDirectory(dir=arguments.disk.resolve()))
        self.kafka = None
        self.programs = {}
        # Clients without figures, and why.
        self.missing = {}
        # One value for each round, by client (None for `kelda bench`) and name.
        self.figures = defaultdict(list)

    def leave_out(self, client, why, details):
        self.missing[client] = f"{report.title(client)} {why}"
        self.programs.pop(client, None)
        print(f"{details}\n{self.missing[client]}", file=sys.stderr)

    def start(self, client):
        made = subprocess.run(["make", "-sC", HERE, client.target], capture_output=True, text=True, check=False)
        if made.returncode != 0:
            self.leave_out(client, "could not be installed", (made.stdout + made.stderr)[-2000:])
            return
        self.programs[client] = Program(self.stack, client)

    def run_round(self, counts):
        if counts:
            self.keep(None, self.kelda_bench())
        for client in list(self.programs):
            try:
                if counts:
                    self.keep(client, self.measure(client))
                else:
                    self.warm_up(client)
            except FAILURES as failure:
                self.programs[client].process.kill()
                self.leave_out(client, "failed", failure)

    def keep(self, client, figures):
        line = ", ".join(f"{name} {report.number(value)}" for name, value in figures.items())
        print(f"{report.title(client)}: {line}", file=sys.stderr)
        for name, value in figures.items():
            self.figures[client, name].append(value)

    def broker(self, system, fsync):
        # Nothing that an earlier run left in the page cache is written during this one.
        os.sync()
        if system == "kelda":
            return brokers.kelda(self.binary, self.disk)
        if system == "nats":
            return brokers.nats(self.disk, fsync)
        self.kafka = self.kafka or brokers.Kafka(self.stack, self.disk)
        return self.kafka.topic(fsync)

    def rates(self, client, fsync):
        with self.broker(client.system, fsync) as (address, topic):
            return self.programs[client].rates(address, topic, self.seconds)

    def warm_up(self, client):
        for _ in range(JVM_WARM_UP_RUNS if client.language == "java" else 1):
            self.rates(client, fsync=False)

    def measure(self, client):
        fsynced, reader = self.rates(client, fsync=True)
        if client.system != "kelda":
            # With fsync a rival may store too little to time its reader.
            default, reader = self.rates(client, fsync=False)
            return {"producer": fsynced, "default": default, "reader": reader}
        with self.broker("kelda", fsync=True) as (address, topic):
            count = LATENCY_WARM_UP + max(100, int(self.seconds * 1000))
            waits = self.programs[client].ask("latency", address, topic, count)[LATENCY_WARM_UP:]
        cuts = statistics.quantiles([wait * 1000 for wait in waits], n=100, method="inclusive")
        return {"producer": fsynced, "reader": reader, "p50": cuts[49], "p99": cuts[98]}

    def kelda_bench(self):
        """The broker's own limit, with the batches and the window that the Rust client has by default."""
        produce = ["produce", "--batch-bytes", "256KiB", "--in-flight", "8", "--warm-up", "100ms"]
        commands = {"producer": [*produce, "--seconds", str(self.seconds)], "reader": ["consume"]}
        figures = {}
        with self.broker("kelda", fsync=True) as (address, topic):
            for name, words in commands.items():
                command = [self.binary, "bench", *words, "--server", address, "--topic", topic, "--output", "json"]
                answer = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
                if not answer["records"]:
                    sys.exit(f"`kelda bench {words[0]}` counted no record: raise --seconds")
                figures[name] = answer["records_per_second"] * 1024 / 1e6
        return figures


def main():
    arguments = parse_arguments()
    # Unwinding ends the brokers and deletes their data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with contextlib.ExitStack() as stack:
        benchmark = Benchmark(stack, arguments)
        for client in CLIENTS:
            if client.language in (arguments.language or report.LANGUAGES):
                benchmark.start(client)
        for number in range(arguments.repeat + 1):
            print(f"round {number} of {arguments.repeat}" if number else "warming up", file=sys.stderr)
            benchmark.run_round(counts=number > 0)
    measures = report.measures(benchmark.figures, list(benchmark.programs))
    missing = list(benchmark.missing.values())
    print(*map(report.line, measures), *missing, sep="\n")
    report.write(arguments, measures, missing)
    return int(any(client.system == "kelda" for client in benchmark.missing))


sys.exit(main())
