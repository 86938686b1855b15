"""Runs steps of tests/suites.ini with their prerequisites, and times each. The Makefile sets their variables."""

from __future__ import annotations

import argparse
import math
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import budgets
import changes
import costs
import scheduler
from deadline import Deadline
from plan import Lane, Plan, Step, parse
from whole_run import WholeRun

ROOT = Path(__file__).resolve().parents[2]


def skip_unaffected(plan: Plan, names: list[str]) -> set[str]:
    try:
        commit = changes.last_whole_run(ROOT)
        steps = changes.unaffected(ROOT, plan, plan.needed(names), changes.changed_since(ROOT, commit))
    except changes.UnknownChangesError as reason:
        print(f"all suites run: {reason}", flush=True)
        return set()
    for step in steps:
        print(f"skipped {step.name}: unchanged since the whole run of {commit[:8]}", flush=True)
    return {step.name for step in steps}


def other_clients(plan: Plan) -> set[str]:
    """Returns the checks of the libraries that the variable CLIENTS leaves out."""
    chosen = os.environ.get("CLIENTS", "").split()
    checks = plan.steps["clients-check"].after + plan.steps["clients-smoke"].after
    return {name for name in checks if chosen and name.partition("-")[0] not in chosen}


def print_table(steps: list[Step], outcomes: list[scheduler.Outcome], seconds: float) -> None:
    print(f"\n{'step':22} {'seconds':>7} {'CPU':>7}")
    for it in sorted(outcomes, key=lambda it: (not it.passed, -it.cpu_seconds)):
        note = "  FAILED" if not it.passed else "  in the background" if it.step.lane is Lane.BACKGROUND else ""
        print(f"{it.step.name:22} {it.seconds:7.0f} {it.cpu_seconds:7.0f}{note}")
    ended = [it.step for it in outcomes]
    for step in steps:
        if step not in ended:
            print(f"{step.name:22} did not run, since a prerequisite has failed")
    print(f"{'total':22} {seconds:7.0f} {sum(it.cpu_seconds for it in outcomes):7.0f}")


def run(steps: list[Step], skipped: set[str], deadline: Deadline, whole: WholeRun | None = None) -> bool:
    started = time.monotonic()
    # In one call, which names all that is missing before anything runs.
    tools = sorted({"system", *(tool for step in steps for tool in step.tools)})
    # Not by the scheduler, whose steps cannot use the terminal: sudo may ask for a password.
    status = subprocess.run(["tools/install", *tools], check=False).returncode
    install = Step("install", run="tools/install")
    times = os.times()
    cpu_seconds = times.children_user + times.children_system
    outcomes = [scheduler.Outcome(install, status == 0, time.monotonic() - started, cpu_seconds)]

    def report(outcome: scheduler.Outcome) -> None:
        outcomes.append(outcome)
        if whole:
            whole.note(costs.Cost(outcome.step.name, outcome.cpu_seconds, outcome.seconds), outcome.passed)

    if status == 0:
        scheduler.run(steps, skipped, deadline, report)
    due = [step for step in steps if step.run and step.name not in deadline.deferred]
    print_table(due, outcomes, time.monotonic() - started)
    if deadline.deferred:
        print(f"NOT RUN, for lack of time: make suite S='{' '.join(deadline.deferred)}'")
    return sum(it.passed for it in outcomes) == len(due) + 1


def run_whole(plan: Plan, names: list[str]) -> bool:
    whole = WholeRun(ROOT)
    # The run checks its own costs at its end, which replace the recorded ones.
    left = [step.name for step in plan.needed(names, ["costs-check"]) if step.run and step.name not in whole.passed]
    # Their prerequisites run again, since other work may have replaced the files that these have built.
    steps = plan.needed(left)
    # A fix begins the run anew. So the suites that CI may have skipped go before the steps that it always runs.
    # Exclusive steps go last, since the others would wait with them for the background.
    early = plan.needed(step.name for step in steps if step.paths)
    steps.sort(key=lambda step: 0 if step in early else 2 if step.lane is Lane.EXCLUSIVE else 1)
    try:
        return run(steps, set(), Deadline(math.inf, []), whole) and whole.record(plan)
    finally:
        whole.leave()


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools/steps", description="Runs suites; without a name, lists them.")
    parser.add_argument("names", nargs="*")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--changed", action="store_true", help="skip the suites whose paths are as in the last whole run")
    mode.add_argument("--record", action="store_true", help="make or continue a whole run, and record it if it passes")
    mode.add_argument("--costs", action="store_true", help="check the recorded costs, and write their table")
    parser.add_argument("--skip", action="append", default=[], help="a step that has run already")
    parser.add_argument(
        "--deadline", type=float, default=math.inf, help="start no suite that would end after this time"
    )
    arguments = parser.parse_args()
    os.chdir(ROOT)
    # An exception lets the scheduler end the running steps.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)

    plan = parse(Path("tests/suites.ini").read_text())
    if arguments.costs:
        budgets.PAGE.write_text(budgets.page(plan))
        sys.exit("\n".join(budgets.excesses(plan, costs.read())) or 0)
    unknown = [name for name in arguments.names if name not in plan.steps]
    if unknown or not arguments.names:
        print(*(f"  {name:20} {step.help}" for name, step in sorted(plan.steps.items()) if step.help), sep="\n")
        if unknown:
            print(f"no suite is called {unknown[0]}: choose one of the above", file=sys.stderr)
        return 2 if unknown else 0

    if arguments.record:
        return 0 if run_whole(plan, arguments.names) else 1
    skipped = other_clients(plan) | set(arguments.skip)
    if arguments.changed:
        skipped |= skip_unaffected(plan, arguments.names)
    steps = plan.needed(arguments.names, skipped)
    optional = {step.name for step in steps if step.paths and not step.required}
    required = plan.needed(arguments.names, skipped | optional)
    if arguments.deadline < math.inf:
        steps.sort(key=lambda step: step not in required)
    return 0 if run(steps, skipped, Deadline(arguments.deadline, required)) else 1


try:
    sys.exit(main())
except KeyboardInterrupt:
    sys.exit(130)
