"""Runs steps of tests/suites.ini with their prerequisites, and times each. The Makefile sets their variables."""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import changes
import scheduler
from plan import Lane, Plan, Step, parse

ROOT = Path(__file__).resolve().parents[2]


def skip_unaffected(plan: Plan, names: list[str]) -> set[str]:
    try:
        commit = changes.last_whole_run(ROOT)
        steps = changes.unaffected(plan, plan.needed(names), changes.changed_since(ROOT, commit))
    except changes.UnknownChangesError as reason:
        print(f"all suites run: {reason}", flush=True)
        return set()
    for step in steps:
        print(f"skipped {step.name}: unchanged since the whole run of {commit[:8]}: {' '.join(step.paths)}", flush=True)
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
        if it.step.run:
            print(f"{it.step.name:22} {it.seconds:7.0f} {it.cpu_seconds:7.0f}{note}")
    ended = [it.step for it in outcomes]
    for step in steps:
        if step.run and step not in ended:
            print(f"{step.name:22} did not run, since a prerequisite has failed")
    print(f"{'total':22} {seconds:7.0f} {sum(it.cpu_seconds for it in outcomes):7.0f}")


def run(steps: list[Step], skipped: set[str]) -> bool:
    started = time.monotonic()
    # In one call, which names all that is missing before anything runs.
    tools = sorted({"system", *(tool for step in steps for tool in step.tools)})
    # Not by the scheduler, whose steps cannot use the terminal: sudo may ask for a password.
    status = subprocess.run(["tools/install", *tools], check=False).returncode
    install = Step("install", run="tools/install")
    times = os.times()
    cpu_seconds = times.children_user + times.children_system
    outcomes = [scheduler.Outcome(install, status == 0, time.monotonic() - started, cpu_seconds)]
    if status == 0:
        outcomes += scheduler.run(steps, skipped)
    print_table(steps, outcomes, time.monotonic() - started)
    return sum(it.passed for it in outcomes) == len(steps) + 1


def record(commit: str | None) -> None:
    if commit and commit == changes.clean_commit(ROOT):
        (ROOT / changes.RECORD).write_text(f"{commit}\n")
        print(f"{changes.RECORD} now names {commit[:8]}: commit it")
    else:
        print(f"{changes.RECORD} stays as it is, since the files of this run are not those of one commit")


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools/steps", description="Runs suites; without a name, lists them.")
    parser.add_argument("names", nargs="*")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--changed", action="store_true", help="skip the suites whose paths are as in the last whole run")
    mode.add_argument("--record", action="store_true", help=f"write the commit to {changes.RECORD} if all steps pass")
    arguments = parser.parse_args()
    os.chdir(ROOT)
    # An exception lets the scheduler end the running steps.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)

    plan = parse(Path("tests/suites.ini").read_text())
    unknown = [name for name in arguments.names if name not in plan.steps]
    if unknown or not arguments.names:
        print(*(f"  {name:20} {step.help}" for name, step in sorted(plan.steps.items()) if step.help), sep="\n")
        if unknown:
            print(f"no suite is called {unknown[0]}: choose one of the above", file=sys.stderr)
        return 2 if unknown else 0

    commit = changes.clean_commit(ROOT) if arguments.record else None
    skipped = set() if arguments.record else other_clients(plan)
    if arguments.changed:
        skipped |= skip_unaffected(plan, arguments.names)
    if not run(plan.needed(arguments.names, skipped), skipped):
        return 1
    if arguments.record:
        record(commit)
    return 0


try:
    sys.exit(main())
except KeyboardInterrupt:
    sys.exit(130)
