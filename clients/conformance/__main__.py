"""Runs the scenarios with the drivers of all clients, and prints the tables."""

import argparse
import asyncio
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

import machine
import option_table
from case import Case, Party, Run
from checks import Failure, all_of
from scenarios import SCENARIOS

# Their drivers must be built. Any other clients/NAME/build/driver comes after them.
LANGUAGES = ("rust", "python", "go", "node", "java")
CLIENTS = Path(__file__).resolve().parents[1]
# More scenarios at once only wait for the processor.
SIDE_BY_SIDE = 5
WAITING_SIDE_BY_SIDE = 3
SECURE_SIDE_BY_SIDE = 2
# Five drivers take about this long to start.
RATED_SECONDS_APART = 5


def parse_arguments():
    parser = argparse.ArgumentParser(prog="clients/conformance", description=__doc__)
    parser.add_argument("--kelda", required=True, type=Path, metavar="BINARY", help="the broker and command line")
    parser.add_argument("--language", action="append", metavar="L", help="only this language; may be repeated")
    parser.add_argument(
        "--scenario", action="append", metavar="S", choices=SCENARIOS, help="only one of: %(choices)s; may be repeated"
    )
    parser.add_argument("--driver", action="append", default=[], metavar="NAME=PATH", help="adds or replaces a driver")
    parser.add_argument("--table", type=Path, metavar="FILE", help="also writes the table of scenarios to this file")
    arguments = parser.parse_args()
    built = sorted(path.parents[1].name for path in CLIENTS.glob("*/build/driver"))
    paths = {language: CLIENTS / language / "build/driver" for language in (*LANGUAGES, *built)}
    for name, _, path in (it.partition("=") for it in arguments.driver):
        if not (name.isascii() and name.isalnum() and path):
            parser.error("--driver takes NAME=PATH, with a name of letters and digits")
        paths[name] = Path(path).absolute()
    for language in set(arguments.language or []) - set(paths):
        parser.error(f"{language} has no driver: name one with --driver")
    arguments.drivers = {name: path for name, path in paths.items() if name in (arguments.language or paths)}
    for path in (arguments.kelda, *arguments.drivers.values()):
        if not (path.is_file() and os.access(path, os.X_OK)):
            parser.error(f"{path} is not an executable file: build it")
    return arguments


def explain(error):
    if not isinstance(error, Failure):
        return "".join(traceback.format_exception(type(error), error, error.__traceback__, limit=-4))
    frames = [it for it in traceback.extract_tb(error.__traceback__) if Path(it.filename).parent.name == "scenarios"]
    return f"{error}" + "".join(f"\n  at scenarios/{Path(it.filename).name}:{it.lineno}" for it in reversed(frames))


async def play_case(scenario, party, language):
    """Returns None, or the report of the failure."""
    case = Case(party, language)
    try:
        await scenario.play(case)
        return None
    except Exception as error:  # An answer of a driver may have any form.
        logs = filter(None, (machine.tail(driver.log) for driver in case.drivers))
        report = explain(error) + "".join(f"\nstderr of the driver:\n{log}" for log in logs)
        print(f"FAILED {party.name} in {language}: {report}\n", file=sys.stderr, flush=True)
        return report
    finally:
        await case.close()
        await party.leave(language)


async def play(run, name, turns, failures):
    scenario = SCENARIOS[name]
    async with turns["rated" if scenario.rated else "waits" if scenario.waits else scenario.cluster]:
        cluster = await run.cluster(scenario.cluster) if scenario.cluster else None
        if scenario.cluster == "doomed":
            await cluster.heal()
        party, start = Party(run, name, cluster), time.monotonic()
        try:
            reports = await all_of(*(play_case(scenario, party, language) for language in run.drivers))
        finally:
            await party.close()
    failures[name] = [language for language, report in zip(run.drivers, reports) if report]
    verdict = f"FAILED in {', '.join(failures[name])}" if failures[name] else "ok"
    print(f"{name}: {verdict} ({time.monotonic() - start:.0f} s)", file=sys.stderr, flush=True)


async def play_all(run, names):
    """Returns the languages that failed in each scenario."""
    turns = {None: asyncio.Semaphore(SIDE_BY_SIDE), "calm": asyncio.Semaphore(SIDE_BY_SIDE), "doomed": asyncio.Lock()}
    turns["waits"] = asyncio.Semaphore(WAITING_SIDE_BY_SIDE)
    turns["secure"] = asyncio.Semaphore(SECURE_SIDE_BY_SIDE)
    turns["rated"] = contextlib.nullcontext()
    failures = {}

    async def play_later(number, name):
        await asyncio.sleep(number * RATED_SECONDS_APART)
        await play(run, name, turns, failures)

    together = sorted((it for it in names if not SCENARIOS[it].alone), key=lambda it: not SCENARIOS[it].slow)
    await all_of(*(play(run, name, turns, failures) for name in together if not SCENARIOS[name].rated))
    await all_of(*(play_later(*it) for it in enumerate(it for it in together if SCENARIOS[it].rated)))
    for name in names:
        if SCENARIOS[name].alone:
            await play(run, name, turns, failures)
    return failures


async def supervise(run, names):
    playing, stopped = asyncio.ensure_future(play_all(run, names)), []

    def stop(number):
        stopped.append(number)
        if len(stopped) == 1:
            playing.cancel()
            # At once, because SIGKILL may follow.
            machine.signal_all()

    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, stop, number)
    try:
        return await playing
    except asyncio.CancelledError:
        return -stopped[0]
    finally:
        await run.close()
        await machine.end_all()


def table(names, languages, failures):
    rows = [[name, *("FAIL" if language in failures[name] else "pass" for language in languages)] for name in names]
    return markdown(["scenario", *languages], *rows)


def markdown(head, *rows):
    return "".join(f"| {' | '.join(row)} |\n" for row in (head, ["---"] * len(head), *rows))


def memory_directory():
    """No scenario cuts the power, so none has to wait for a disk that others use too."""
    usable = "TMPDIR" not in os.environ and os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 4 << 30
    return "/dev/shm" if usable else None


def main():
    arguments = parse_arguments()
    names = [name for name in SCENARIOS if name in (arguments.scenario or SCENARIOS)]
    with tempfile.TemporaryDirectory(prefix="kelda-conformance-", dir=memory_directory()) as directory:
        run = Run(arguments.kelda.resolve(), arguments.drivers, Path(directory))
        try:
            failures = asyncio.run(supervise(run, names))
        except Failure as error:
            sys.exit(f"FAILED: {error}")
    if isinstance(failures, int):
        sys.exit(128 - failures)
    text = table(names, list(arguments.drivers), failures)
    print(text, end="")
    if "defaults" in names:
        print("\n" + markdown(*option_table.rows(run.defaults, failures)), end="")
    if arguments.table:
        arguments.table.write_text(text)
    sys.exit(1 if any(failures.values()) else 0)


main()
