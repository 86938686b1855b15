"""Runs tests, as many at once as the cores can serve."""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from discovery import Test

TIMEOUT_SECONDS = 600.0
POLL_SECONDS = 0.01

# One test for each core always runs. One more starts after each window in which the cores were less busy than this.
BUSY_MAX = 0.7
WINDOW_SECONDS = 0.2
TESTS_PER_CORE_MAX = 6

# These tests compare times, or need most of a core to meet a deadline, so nothing runs beside them.
ALONE: tuple[str, ...] = ()


@dataclass(frozen=True)
class Outcome:
    test: Test
    passed: bool
    seconds: float
    output: str


class Running:
    """A test in a process group of its own, so that the nodes that it starts end with it."""

    def __init__(self, test: Test, timeout_seconds: float) -> None:
        self.test = test
        self._timeout_seconds = timeout_seconds
        self._output = tempfile.TemporaryFile()  # noqa: SIM115 - `end` closes it
        self._started = time.monotonic()
        self._process = subprocess.Popen(
            [test.binary, test.name, "--exact", "--include-ignored", "--show-output"],
            cwd=test.directory,
            stdin=subprocess.DEVNULL,
            stdout=self._output,
            stderr=subprocess.STDOUT,
            # Not a session: Linux compares priorities only within one, and builds run beside the tests at a low one.
            preexec_fn=os.setpgrp,  # noqa: PLW1509 - the runner has one thread
        )

    def is_over(self) -> bool:
        return self._process.poll() is not None or time.monotonic() - self._started > self._timeout_seconds

    def end(self) -> Outcome:
        status = self._process.poll()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        with self._output as file:
            file.seek(0)
            output = file.read().decode(errors="replace")
        if status is None:
            output += f"\nthe test did not end within {self._timeout_seconds:.0f} s"
        # A process that exits with 0 in the middle of its test has not passed.
        passed = status == 0 and "test result: ok. 1 passed" in output
        return Outcome(self.test, passed, time.monotonic() - self._started, output)


class Load:
    """Measures how busy the cores are. Work at a low priority does not count, since it gives way."""

    def __init__(self, cores: set[int]) -> None:
        self._names = {f"cpu{core}" for core in cores}
        self._since = time.monotonic()
        self._ticks = self._read()

    def _read(self) -> tuple[int, int]:
        spare = total = 0
        for name, *fields in map(str.split, Path("/proc/stat").read_text().splitlines()):
            if name in self._names:
                _, nice, _, idle, iowait, *_ = ticks = [int(field) for field in fields[:8]]
                spare += nice + idle + iowait
                total += sum(ticks)
        return spare, total

    def had_spare_time(self) -> bool:
        """Returns whether a window has just ended in which the cores had time to spare."""
        if time.monotonic() - self._since < WINDOW_SECONDS:
            return False
        before, self._ticks, self._since = self._ticks, self._read(), time.monotonic()
        spare, total = self._ticks[0] - before[0], self._ticks[1] - before[1]
        return total - spare < BUSY_MAX * total


def run(
    tests: list[Test], report: Callable[[Outcome], None], timeout_seconds: float = TIMEOUT_SECONDS
) -> list[Outcome]:
    """Runs each test once, and reports it when it ends."""
    cores = os.sched_getaffinity(0)
    load = Load(cores)
    waiting = deque(sorted(tests, key=is_alone))
    running: list[Running] = []
    outcomes = []

    def may_start(test: Test) -> bool:
        if is_alone(test):
            return not running
        return len(running) < len(cores) or (load.had_spare_time() and len(running) < TESTS_PER_CORE_MAX * len(cores))

    try:
        while waiting or running:
            while waiting and may_start(waiting[0]):
                running.append(Running(waiting.popleft(), timeout_seconds))
            time.sleep(POLL_SECONDS)
            for over in [it for it in running if it.is_over()]:
                running.remove(over)
                outcomes.append(over.end())
                report(outcomes[-1])
    finally:
        for interrupted in running:
            interrupted.end()
    return outcomes


def is_alone(test: Test) -> bool:
    return any(part in test.name for part in ALONE)
