"""The programs under test: one for each client.

A program stays for all runs, so that its JIT compiler stays warm. It reads commands, one on a line, and answers each with a line of
numbers. Each command connects anew. A program ends at its first error.

    produce ADDRESS TOPIC SECONDS    acknowledged records, and seconds from the first send to the last ack
    read ADDRESS TOPIC COUNT         records, and seconds from the first to the last
    latency ADDRESS TOPIC COUNT      Kelda only: one record each millisecond; for each the seconds from its send to its ack

The values are 1,021 random ones of 1 KiB, in turn. `read` compares every record with the value that belongs at its place. The count is a
prime, so that a lost or repeated batch shifts the rest. Kelda's readers go to the end of the topic; the others stop after COUNT records.
"""

import contextlib
import os
import select
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE / "target"
# Longest that a command may take.
ANSWER_SECONDS = 120


class Failure(Exception):
    """A program or a broker did not do its part."""


FAILURES = (Failure, OSError, subprocess.SubprocessError)


@dataclass(frozen=True)
class Client:
    language: str
    system: str
    name: str
    command: tuple

    @property
    def target(self):
        """Its target in the Makefile."""
        return f"{self.language}-{self.system}"


def python(system):
    return TARGET / f"python-{system}/bin/python", "-B", HERE / f"python/with_{system}.py"


def java(system):
    classes = f"{TARGET}/java-{system}:{TARGET}/{system}/*"
    return "java", "-Xms512m", "-Xmx512m", "-cp", classes, f"With{system.title()}"


CLIENTS = [
    Client("rust", "kelda", "Kelda", (TARGET / "rust/release/rust-kelda",)),
    Client("go", "kelda", "Kelda", (TARGET / "go-kelda",)),
    Client("go", "kafka", "franz-go", (TARGET / "go-kafka",)),
    Client("go", "nats", "nats.go", (TARGET / "go-nats",)),
    Client("java", "kelda", "Kelda", java("kelda")),
    Client("java", "kafka", "kafka-clients", java("kafka")),
    Client("python", "kelda", "Kelda", python("kelda")),
    Client("python", "kafka", "confluent-kafka", python("kafka")),
    Client("python", "nats", "nats-py", python("nats")),
    Client("typescript", "kelda", "Kelda", ("node", HERE / "node/kelda.js")),
    Client("typescript", "kafka", "kafkajs", ("node", HERE / "node/kafka.js")),
]


@contextlib.contextmanager
def running(command, **pipes):
    """Gives a process and the file of its output, and kills it afterwards."""
    with tempfile.TemporaryFile("a+", errors="replace") as log:
        streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **pipes}
        with subprocess.Popen(command, text=True, **streams) as process:
            try:
                yield process, log
            finally:
                process.kill()


def last_words(log):
    log.seek(0)
    return log.read()[-2000:].strip()


class Program:
    """The running program of a client."""

    def __init__(self, stack, client):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process, self.log = stack.enter_context(running(client.command, **pipes))

    def ask(self, *words):
        # A program that has ended gives no answer, and its log says why.
        with contextlib.suppress(BrokenPipeError):
            os.write(self.process.stdin.fileno(), " ".join(map(str, words)).encode() + b"\n")
        answered, _, _ = select.select([self.process.stdout], [], [], ANSWER_SECONDS)
        line = self.process.stdout.readline() if answered else ""
        if not line:
            raise Failure(f"no answer to {words[0]}: {last_words(self.log)}")
        return [float(word) for word in line.split()]

    def rates(self, address, topic, seconds):
        """Produces, and reads it all back; gives both rates in MB/s."""
        acknowledged, producing = self.ask("produce", address, topic, seconds)
        read, reading = self.ask("read", address, topic, int(acknowledged))
        if read != acknowledged:
            raise Failure(f"{acknowledged:.0f} records were acknowledged, but {read:.0f} were read")
        megabytes = acknowledged * 1024 / 1e6
        return megabytes / producing, megabytes / reading
