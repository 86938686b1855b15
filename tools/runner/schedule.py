"""Runs tests, as many at once as the cores can serve."""

import contextlib
import os
import resource
import signal
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

import costs
import selection
from discovery import Test

TIMEOUT_SECONDS = 600.0
POLL_SECONDS = 0.01
# `support::skip` prints this when a test cannot run on this machine.
SKIPPED = "\nskipped: "

# Most tests need a small part of a core, and take one slot.
SLOTS_PER_CORE = 4
# A test that has cost more than this puts nodes under load, and takes more slots.
HEAVY_CPU_SECONDS = 4.0
HEAVY_SLOTS = 2
# Linux allows a process this many open files by default, and macOS only 256.
OPEN_FILES_MIN = 1024


@dataclass(frozen=True)
class Outcome:
    test: Test
    passed: bool
    seconds: float
    cpu_seconds: float
    output: str

    @property
    def verdict(self) -> str:
        if not self.passed:
            return "FAILED"
        return "skipped" if SKIPPED in self.output else "ok"


class Running:
    """A test in a process group of its own, so that the nodes that it starts end with it."""

    def __init__(self, test: Test, timeout_seconds: float) -> None:
        self.test = test
        self._timeout_seconds = timeout_seconds
        self._output = tempfile.TemporaryFile()  # noqa: SIM115 - `end` closes it
        self._started = time.monotonic()
        self._cpu_seconds = 0.0
        self._process = subprocess.Popen(
            [test.binary, test.name, "--exact", "--include-ignored", "--show-output"],
            cwd=test.directory,
            # On macOS the path has a symbolic link, and tests compare paths with those that a node has resolved.
            env={**os.environ, "TMPDIR": os.path.realpath(tempfile.gettempdir())},
            stdin=subprocess.DEVNULL,
            stdout=self._output,
            stderr=subprocess.STDOUT,
            # Not a session: Linux compares priorities only within one, and builds run beside the tests at a low one.
            preexec_fn=os.setpgrp,
        )

    def _kill_group(self) -> None:
        # macOS refuses the signal if the group has only zombies.
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)

    def _has_exited(self, wait_options: int = os.WNOHANG) -> bool:
        if self._process.returncode is None:
            pid, status, usage = os.wait4(self._process.pid, wait_options)
            if pid != 0:
                # At once, since the id of the group may be given to another process once the group is empty.
                self._kill_group()
                self._process.returncode = os.waitstatus_to_exitcode(status)
                self._cpu_seconds = usage.ru_utime + usage.ru_stime
        return self._process.returncode is not None

    def is_over(self) -> bool:
        return self._has_exited() or time.monotonic() - self._started > self._timeout_seconds

    def end(self) -> Outcome:
        timed_out = not self._has_exited()
        if timed_out:
            self._kill_group()
            self._has_exited(wait_options=0)
        with self._output as file:
            file.seek(0)
            output = file.read().decode(errors="replace")
        if timed_out:
            output += f"\nthe test did not end within {self._timeout_seconds:.0f} s"
        elif "test result:" not in output:
            output += f"\nthe process ended in the middle of the test, with status {self._process.returncode}"
        # A process that exits with 0 in the middle of its test has not passed.
        passed = self._process.returncode == 0 and "test result: ok. 1 passed" in output
        return Outcome(self.test, passed, time.monotonic() - self._started, self._cpu_seconds, output)


def cores() -> int:
    """Returns the number of cores that this process may use."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def allow_enough_open_files() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < OPEN_FILES_MIN:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(OPEN_FILES_MIN, hard), hard))


def slots(test: Test, cost: costs.Cost, capacity: int) -> int:
    if selection.is_in(selection.ALONE, test):
        return capacity
    return HEAVY_SLOTS if cost.cpu_seconds > HEAVY_CPU_SECONDS else 1


def run(
    tests: list[Test], report: Callable[[Outcome], None], timeout_seconds: float = TIMEOUT_SECONDS
) -> list[Outcome]:
    """Runs each test once, and reports it when it ends."""
    allow_enough_open_files()
    capacity = SLOTS_PER_CORE * cores()
    recorded = costs.read()
    cost = {test: recorded.get(str(test), costs.Cost(str(test), 0, 0)) for test in tests}
    taken = {test: slots(test, cost[test], capacity) for test in tests}
    # The longest go first, so that the run does not end waiting for one of them.
    waiting = deque(sorted(tests, key=lambda test: (taken[test] < capacity, -cost[test].seconds)))
    running: list[Running] = []
    outcomes = []
    try:
        while waiting or running:
            while waiting and sum(taken[it.test] for it in running) + taken[waiting[0]] <= capacity:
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
