"""Runs the Rust tests, each in a process of its own and many at once: python3 tools/runner [--step STEP] [NAME].

Most tests with real nodes wait for timeouts, so `cargo test` leaves the cores idle.
docs/internals/testing.md has the rules.
"""

import argparse
import itertools
import os
import signal
import sys

import costs
import discovery
import schedule
import selection


def report(outcome: schedule.Outcome, progress: str) -> None:
    if outcome.verdict == "ok":
        costs.note(costs.Cost(str(outcome.test), outcome.cpu_seconds, outcome.seconds))
    print(
        f"{progress:>9} {outcome.verdict:7} {outcome.seconds:6.1f} s {outcome.cpu_seconds:6.1f} s CPU  {outcome.test}",
        flush=True,
    )
    for line in outcome.output.splitlines():
        if not outcome.passed or schedule.SKIPPED in f"\n{line}":
            print(f"    {line}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools/runner", description="Runs the Rust tests, many at once.")
    parser.add_argument(
        "name", nargs="?", default="", help="run the tests whose path has this in it, also ignored ones"
    )
    parser.add_argument("--step", choices=selection.STEPS, help="run only the tests of this step")
    parser.add_argument("--profile", default="dev", help="any other profile than dev builds only for quick-tests")
    # Cargo would wait for the builds that run beside the tests.
    parser.add_argument("--build", action="store_true", help="only build all tests")
    parser.add_argument("--built", action="store_true", help="run the binaries of the last --build, without Cargo")
    arguments = parser.parse_args()
    # An exception lets the schedule end the running tests.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    is_quick = arguments.profile != "dev"
    built = discovery.ROOT / f"target/test-binaries-{arguments.profile}.jsonl"
    targets = discovery.QUICK if is_quick else discovery.selection(discovery.files_with(arguments.name))
    messages = built.read_text() if arguments.built else discovery.build(arguments.profile, targets)
    if arguments.build:
        built.parent.mkdir(exist_ok=True)
        built.write_text(messages)
        return 0
    tests = discovery.tests_of(messages)
    listing = {"quick-tests": selection.QUICK, "timed-tests": selection.ALONE}.get(arguments.step)
    if listing and (stale := selection.stale_entries(listing, tests)):
        sys.exit(f"{listing} names tests that do not exist: {' '.join(stale)}")
    tests = [it for it in tests if arguments.name in str(it) and arguments.step in (None, selection.step_of(it))]
    if not tests:
        sys.exit(f"no test has {arguments.name!r} in its name")

    noted = costs.noted()
    tests = [it for it in tests if str(it) not in noted]
    count = itertools.count(1)
    outcomes = schedule.run(tests, lambda outcome: report(outcome, f"{next(count)}/{len(tests)}"))
    seed = os.environ.get("PROPTEST_RNG_SEED")
    failed = [outcome.test for outcome in outcomes if not outcome.passed]
    for test in failed:
        print(f"FAILED: make one T={test}" + (f" PROPTEST_RNG_SEED={seed}" if seed else ""))
    passed = sum(outcome.verdict == "ok" for outcome in outcomes)
    print(f"{passed} passed, {len(failed)} failed, {len(tests) - passed - len(failed)} skipped")
    # A whole run skips no test.
    is_enough = passed == len(tests) if os.environ.get(costs.JOURNAL) else passed > 0
    return 0 if is_enough and not failed else 1


try:
    sys.exit(main())
except KeyboardInterrupt:
    sys.exit(130)
