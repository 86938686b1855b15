"""The figures against the goals, in the form of the other files of bench/results."""

import operator
from collections.abc import Iterator
from typing import Any

from loads import LOADS, SYSTEMS, UNITS, Load
from report import measure

Figures = dict[str, float]
Turn = tuple[Load, str]
Runs = dict[Turn, list[Figures]]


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
                yield measure(f"{row}: ratio", unit, map(operator.truediv, own, other, strict=True), **bound)


def costs(runs: Runs) -> Iterator[dict[str, Any]]:
    """The CPU time of the runs with a Go client."""
    for (load, system), figures in runs.items():
        for side in ("broker", "client") if system != "bench" else ():
            name = f"{load.case}. {load.title}: {SYSTEMS[system]}, CPU of the {side}"
            yield measure(name, "µs a record", [run[f"{side}_cpu_us"] for run in figures])
