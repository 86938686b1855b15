"""Runs Kelda's five client libraries beside the clients of Kafka and NATS."""

import json
import statistics
import subprocess
import sys
from collections import defaultdict

import report
from programs import FAILURES, HERE, Program

# The first records on a new connection to a new broker do not count for the latency.
LATENCY_WARM_UP = 200


class Benchmark:
    """Runs the clients in turns, and collects their figures."""

    def __init__(self, servers, arguments):
        self.servers, self.seconds, self.jvm_warm_ups = servers, arguments.seconds, arguments.jvm_warm_ups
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
        self.programs[client] = Program(self.servers, client)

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

    def rates(self, client, fsync):
        with self.servers.topic(client.system, fsync) as (address, topic):
            return self.programs[client].rates(address, topic, self.seconds)

    def warm_up(self, client):
        for _ in range(self.jvm_warm_ups if client.language == "java" else 1):
            self.rates(client, fsync=False)

    def measure(self, client):
        fsynced, reader = self.rates(client, fsync=True)
        if client.system != "kelda":
            # With fsync a rival may store too little to time its reader.
            default, reader = self.rates(client, fsync=False)
            return {"producer": fsynced, "default": default, "reader": reader}
        with self.servers.topic("kelda", fsync=True) as (address, topic):
            count = LATENCY_WARM_UP + max(100, int(self.seconds * 1000))
            waits = self.programs[client].ask("latency", address, topic, count)[LATENCY_WARM_UP:]
        cuts = statistics.quantiles([wait * 1000 for wait in waits], n=100, method="inclusive")
        return {"producer": fsynced, "reader": reader, "p50": cuts[49], "p99": cuts[98]}

    def kelda_bench(self):
        """The broker's own limit, with the batches and the window that the Rust client has by default."""
        produce = ["produce", "--batch-bytes", "256KiB", "--in-flight", "8", "--warm-up", "100ms"]
        commands = {"producer": [*produce, "--seconds", str(self.seconds)], "reader": ["consume"]}
        figures = {}
        with self.servers.topic("kelda", fsync=True) as (address, topic):
            for name, words in commands.items():
                command = [self.servers.binary, "bench", *words, "--server", address, "--topic", topic, "--output", "json"]
                answer = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
                if not answer["records"]:
                    sys.exit(f"`kelda bench {words[0]}` counted no record: raise --seconds")
                figures[name] = answer["records_per_second"] * 1024 / 1e6
        return figures


def run(servers, arguments):
    """Returns the figures, and the clients that have failed."""
    benchmark = Benchmark(servers, arguments)
    for client in arguments.turns:
        benchmark.start(client)
    for number in range(arguments.repeat + 1):
        print(f"round {number} of {arguments.repeat}" if number else "warming up", file=sys.stderr)
        benchmark.run_round(counts=number > 0)
    return report.measures(benchmark.figures, list(benchmark.programs)), list(benchmark.missing.values())
