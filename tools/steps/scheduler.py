"""Runs steps from one queue, each as soon as its prerequisites, its lane and its locks allow."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass

from deadline import Deadline
from plan import Lane, Step

POLL_SECONDS = 0.05
# So many steps run at once in the foreground, and as many in the background.
SLOTS = 2
# A step that is interrupted gets this long to stop its servers and to remove its namespaces.
GRACE_SECONDS = 20.0


@dataclass(frozen=True)
class Outcome:
    step: Step
    passed: bool
    seconds: float
    cpu_seconds: float


class Running:
    """A step in a process group of its own, so that an interrupt ends all its processes."""

    def __init__(self, step: Step, live: bool) -> None:
        self.step = step
        self._started = time.monotonic()
        self._output = None if live else tempfile.TemporaryFile()  # noqa: SIM115 - `outcome` closes it
        if live:
            print(f"\n== {step.name}", flush=True)
        self._process = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", step.run],
            stdin=subprocess.DEVNULL,
            stdout=self._output,
            stderr=None if live else subprocess.STDOUT,
            preexec_fn=self._prepare,
        )

    def _prepare(self) -> None:
        # Not a session: Linux compares priorities only within one.
        os.setpgrp()
        if self.step.lane is Lane.BACKGROUND:
            os.nice(19)

    def outcome(self) -> Outcome | None:
        """Prints the output, if the step has ended."""
        pid, status, usage = os.wait4(self._process.pid, os.WNOHANG)
        if pid == 0:
            return None
        self._process.returncode = os.waitstatus_to_exitcode(status)
        if self._output:
            with self._output as file:
                file.seek(0)
                print(f"\n== {self.step.name}", flush=True)
                sys.stdout.write(file.read().decode(errors="replace"))
        seconds = time.monotonic() - self._started
        print(f"== {self.step.name}: {seconds:.0f} s{', FAILED' if status else ''}", flush=True)
        return Outcome(self.step, status == 0, seconds, usage.ru_utime + usage.ru_stime)

    def end(self) -> None:
        # macOS refuses a signal to a group of zombies.
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(GRACE_SECONDS)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)
        if self._output:
            self._output.close()


def startable(waiting: list[Step], running: list[Step], passed: set[str]) -> Step | None:
    """Returns the first step that may start. A step that waits for the whole foreground lets no later one pass."""
    locked = {lock for step in running for lock in step.locks}
    lanes = [step.lane for step in running]
    if Lane.EXCLUSIVE in lanes:
        return None
    free = 0 if Lane.ALONE in lanes else SLOTS - lanes.count(Lane.SHARED)
    for step in waiting:
        if not passed.issuperset(step.after) or locked.intersection(step.locks):
            continue
        if not step.run:
            return step
        if step.lane is Lane.EXCLUSIVE:
            return None if running else step
        if step.lane is Lane.BACKGROUND:
            if lanes.count(Lane.BACKGROUND) < SLOTS:
                return step
        elif free >= (SLOTS if step.lane is Lane.ALONE else 1):
            return step
        else:
            free = 0
    return None


def run(steps: list[Step], skipped: set[str], deadline: Deadline, report: Callable[[Outcome], None]) -> None:
    """Runs every step whose prerequisites pass, also after a failure. A skipped prerequisite counts as passed."""
    waiting, passed = list(steps), set(skipped)
    running: list[Running] = []
    try:
        while True:
            while step := startable(waiting, [it.step for it in running], passed):
                waiting.remove(step)
                if step.run and deadline.admits(step):
                    is_last = not running and not any(it.run for it in waiting)
                    running.append(Running(step, live=step.lane in (Lane.ALONE, Lane.EXCLUSIVE) or is_last))
                else:
                    passed.add(step.name)
            if not running:
                return
            time.sleep(POLL_SECONDS)
            for process in list(running):
                if outcome := process.outcome():
                    running.remove(process)
                    deadline.ended.add(outcome.step.name)
                    report(outcome)
                    if outcome.passed:
                        passed.add(outcome.step.name)
                elif deadline.ends(process.step):
                    running.remove(process)
                    process.end()
                    passed.add(process.step.name)
    finally:
        # A second interrupt would leave the other steps running.
        blocked = signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGTERM, signal.SIGHUP))
        for process in running:
            process.end()
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
