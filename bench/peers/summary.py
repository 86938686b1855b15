"""The figures against the goals, in the form of the other files of bench/results."""

import argparse
import datetime
import json
import operator
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from loads import LOADS, SYSTEMS, UNITS, Load
from programs import HERE
from report import describe_machine, measure

Figures = dict[str, float]
Turn = tuple[Load, str]
Runs = dict[Turn, list[Figures]]

# The files of bench/clients that pin the peers, and how each names a version.
PINS = {
    "java/pom.xml": r"(kafka)_2.13</artifactId>\s*<version>([\d.]+)",
    "Makefile": r"(\w+-server)(?:/v2@v|=)([\d.]+)",
    "go/go.mod": r"/(franz-go|nats\.go|go-redis|amqp091-go)(?:/v9)? v([\d.]+)",
}


def rows(runs: Runs) -> Iterator[dict[str, Any]]:
    """The cells of the table, each named `row: column`."""
    for load in LOADS:
        for name, goal in load.figures.items():
            is_time = UNITS[name] == "ms"
            row = f"{load.case}. {load.title}" + (f", {name}" if is_time else "")
            values = {turn: [run[name] for run in runs[turn]] for turn in runs if turn[0].case == load.case}
            for system in load.systems:
                if (load, system) in values:
                    yield measure(f"{row}: {SYSTEMS[system]}", UNITS[name], values[load, system])
            if goal is None:
                continue
            own, other = values.get((load, "kelda")), values.get((goal.load or load, goal.system))
            if own and other:
                unit = "x 8 partitions" if goal.system == "kelda" else f"x {SYSTEMS[goal.system]}"
                bound = {"at_most" if is_time else "at_least": goal.bound}
                yield measure(f"{row}: ratio", unit, map(operator.truediv, own, other), **bound)


def costs(runs: Runs) -> Iterator[dict[str, Any]]:
    """The CPU time of the runs with a Go client."""
    for (load, system), figures in runs.items():
        for side in ("broker", "client") if system != "bench" else ():
            name = f"{load.case}. {load.title}: {SYSTEMS[system]}, CPU of the {side}"
            yield measure(name, "µs a record", [run[f"{side}_cpu_us"] for run in figures])


def write(arguments: argparse.Namespace, runs: Runs, faults: list[str]) -> None:
    """Replaces peers.json."""
    command = "python3 -B bench/peers --kelda target/release/kelda"
    for option, chosen in (("--case", arguments.case), ("--system", arguments.system)):
        if chosen:
            command += f" {option} {' '.join(map(str, chosen))}"
    command += f" --seconds {arguments.seconds:g} --repeat {arguments.repeat} --jvm-warm-ups {arguments.jvm_warm_ups}"
    whole = {
        "name": "peers",
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "command": command,
        "machine": describe_machine(arguments.disk),
        "rivals": dict(pin for file, pattern in PINS.items() for pin in re.findall(pattern, (HERE / file).read_text())),
        "faults": faults,
        "measures": [*rows(runs), *costs(runs)],
    }
    directory = Path(arguments.results)
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "peers.json").write_text(json.dumps(whole, indent=2) + "\n")
