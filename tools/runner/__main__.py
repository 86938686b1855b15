"""Runs the Rust tests, each in a process of its own and many at once: python3 tools/runner [--ignored] [NAME].

Most tests with real nodes wait for timeouts, so `cargo test` leaves the cores idle.
docs/internals/testing.md has the rules.
"""

import argparse
import signal
import sys

import discovery
import schedule

# The summary names this many of the slowest tests.
SLOWEST = 5


def report(outcome: schedule.Outcome) -> None:
    print(
        f"{outcome.verdict:7} {outcome.seconds:6.1f} s {outcome.cpu_seconds:6.1f} s CPU  {outcome.test}",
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
    parser.add_argument("--ignored", action="store_true", help="run only the tests that are marked #[ignore]")
    # Cargo would wait for the builds that run beside the tests.
    parser.add_argument("--build", action="store_true", help="only build all tests")
    parser.add_argument("--built", action="store_true", help="run the binaries of the last --build, without Cargo")
    arguments = parser.parse_args()
    # An exception lets the schedule end the running tests.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    messages = discovery.BUILT.read_text() if arguments.built else discovery.build(arguments.name)
    if arguments.build:
        discovery.BUILT.parent.mkdir(exist_ok=True)
        discovery.BUILT.write_text(messages)
        return 0
    found = [test for test in discovery.tests_of(messages) if arguments.name in str(test)]
    tests = [test for test in found if test.ignored == arguments.ignored or (arguments.name and test.ignored)]
    if not tests:
        print(f"no test has {arguments.name!r} in its name", file=sys.stderr)
        return 1

    outcomes = schedule.run(tests, report)
    if len(outcomes) > SLOWEST:
        print("\nslowest:")
        for outcome in sorted(outcomes, key=lambda outcome: -outcome.seconds)[:SLOWEST]:
            print(f"{outcome.seconds:13.1f} s  {outcome.test}")
    failed = [outcome.test for outcome in outcomes if not outcome.passed]
    for test in failed:
        print(f"FAILED: make one T={test}")
    passed = sum(outcome.verdict == "ok" for outcome in outcomes)
    print(f"{passed} passed, {len(failed)} failed, {len(found) - passed - len(failed)} skipped")
    return 0 if passed and not failed else 1


try:
    sys.exit(main())
except KeyboardInterrupt:
    sys.exit(130)
