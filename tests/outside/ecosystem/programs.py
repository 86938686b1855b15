"""Installs and runs outside programs. The working directory is a temporary one, and holds their files and logs."""

import asyncio
import contextlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Self

from conformance import Failure, machine, require, soon, until

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
TARGET = HERE / "target"


def install(*names: str) -> None:
    """Makes these targets. Two suites may run at once."""
    TARGET.mkdir(exist_ok=True)
    subprocess.run(["flock", TARGET / "lock", "make", "--silent", "-C", HERE, *names], check=True)


def java(jars: str, main: str, log: str = "warn") -> list[str]:
    """The command of a class. These programs end before an optimising compiler would pay."""
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms256m", "-Xmx1g", "-Djava.io.tmpdir=."]
    options.append(f"-Dorg.slf4j.simpleLogger.defaultLogLevel={log}")
    return ["java", *options, "-cp", f"{TARGET}/{jars}/*:{TARGET}/classes", main]


async def output_of(*command: object, stdin: str = "", **options: Any) -> str:
    code, output, errors = await machine.run(*command, stdin=stdin.encode(), **options)
    require(code == 0, f"{' '.join(map(str, command))} ended with {code}:\n{output.decode()}{errors}")
    return output.decode()


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Program:
    """A program in the background. It appends to NAME.out and NAME.log, also after a restart."""

    def __init__(self, name: str, *command: object, **options: Any) -> None:
        self.name, self.command, self.options = name, command, options
        self.output, self.log = Path(f"{name}.out"), Path(f"{name}.log")

    async def start(self) -> Self:
        with self.output.open("ab") as output, self.log.open("ab") as log:
            streams = {"stdin": subprocess.PIPE, "stdout": output, "stderr": log}
            self.process = await machine.spawn(*self.command, **streams, **self.options)
        return self

    def lines(self) -> list[str]:
        """The complete lines that it has printed."""
        return self.output.read_text().split("\n")[:-1]

    def last_words(self) -> str:
        return f"{self.name} ended with {self.process.returncode}:\n{machine.tail(self.log)}"

    async def until(self, what: str, condition: Callable[[], Any]) -> Any:
        """Waits for a condition, and fails at once if the program ends."""

        def while_running() -> Any:
            if self.process.returncode is not None:
                raise Failure(self.last_words())
            return condition()

        return await until(f"{self.name}: {what}", while_running)

    async def wait(self) -> None:
        code = await soon(f"{self.name} ends", self.process.wait())
        # A JVM reports the signal even after a clean shutdown.
        require(code in (0, 128 + signal.SIGTERM), self.last_words())

    async def stop(self, number: int = signal.SIGTERM) -> None:
        machine.send_signal(self.process, number)
        await self.wait()


def run(suite: Awaitable[None]) -> None:
    """Runs a suite, and ends its processes. A failure keeps the directory, and prints the end of each log."""

    async def guarded() -> None:
        try:
            await suite
        finally:
            await machine.end_all()

    directory = Path(tempfile.mkdtemp(prefix="kelda-ecosystem-"))
    try:
        with contextlib.chdir(directory):
            asyncio.run(guarded())
    except Failure as failure:
        for log in sorted([*directory.glob("*.log"), *directory.glob("*/node?.log")]):
            print(f"-- {log}\n{machine.tail(log, 8)}", file=sys.stderr)
        sys.exit(f"FAILED: {failure}\nThe logs are in {directory}")
    shutil.rmtree(directory)
