"""Gives each test to exactly one step of tests/suites.ini, so that none is lost and none runs twice."""

from functools import cache

from discovery import ROOT, Test

QUICK = "tests/system/quick.txt"
ALONE = "tests/system/alone.txt"
# An ignored test belongs to root-tests, unless its reason has one of these texts.
OWN_STEPS = {"the build of tomorrow": "tomorrow-tests", "release 0.3": "rolling-old"}
STEPS = ("quick-tests", "timed-tests", "other-tests", "root-tests", "timed-root-tests", *OWN_STEPS.values())


@cache
def entries(file: str) -> tuple[str, ...]:
    """Each line names a test, or a module with all its tests. After a `!`, it takes them out again."""
    lines = (line.partition("#")[0].strip() for line in (ROOT / file).read_text().splitlines())
    return tuple(f"{line}::" for line in lines if line)


def is_in(file: str, test: Test) -> bool:
    return f"{test}::".startswith(entries(file)) and not f"!{test}::".startswith(entries(file))


def stale_entries(file: str, tests: list[Test]) -> list[str]:
    names = [f"{sign}{test}::" for test in tests for sign in ("", "!")]
    return [it.removesuffix("::") for it in entries(file) if not any(name.startswith(it) for name in names)]


def step_of(test: Test) -> str:
    if is_in(ALONE, test):
        return "timed-root-tests" if test.ignored else "timed-tests"
    if test.ignored:
        return next((step for text, step in OWN_STEPS.items() if text in test.ignored), "root-tests")
    return "quick-tests" if is_in(QUICK, test) else "other-tests"
