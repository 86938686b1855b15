"""Reads the files of bench/results, and writes their numbers for people."""

import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]
# The manual and the README leave out the figures of older storage formats.
OLDEST_FORMAT = 7


class ReportError(Exception):
    """The results do not fit the page."""


@dataclass(frozen=True)
class Goal:
    """What a median should be."""

    at_least: bool
    bound: float

    def __str__(self) -> str:
        return f"{'≥' if self.at_least else '≤'} {number(self.bound)}"

    def is_met_by(self, value: float) -> bool:
        """Whether the value is good enough. The bound itself is."""
        return value >= self.bound if self.at_least else value <= self.bound


@dataclass(frozen=True)
class Figure:
    """One thing that was measured."""

    name: str
    unit: str
    median: float
    goal: Goal | None = None
    # The lowest and the highest run, if there were several.
    spread: tuple[float, float] | None = None

    @property
    def key(self) -> str:
        """What patterns match. Figures can share a name and differ in their unit."""
        return f"{self.name} [{self.unit}]"

    @property
    def missed(self) -> bool:
        """Whether it has a goal and misses it."""
        return self.goal is not None and not self.goal.is_met_by(self.median)

    @property
    def value(self) -> str:
        """The median, with more digits where a miss would be rounded to its goal."""
        digits = 3
        while self.goal and self.missed and digits < 9:
            if number(self.median, digits) != number(self.goal.bound):
                break
            digits += 1
        return number(self.median, digits)


@dataclass(frozen=True)
class Result:
    """The file of a case."""

    # The newest run, then those whose parts it has not repeated.
    runs: list[Json]
    figures: list[Figure]

    def find(self, pattern: str) -> Figure | None:
        """The only figure whose key matches, if there is one."""
        found = [figure for figure in self.figures if re.search(pattern, figure.key)]
        if len(found) > 1:
            raise ReportError(f"{len(found)} figures match {pattern!r}")
        return found[0] if found else None

    def get(self, pattern: str) -> Figure:
        """The same for a figure that must be there."""
        figure = self.find(pattern)
        if figure is None:
            raise ReportError(f"no figure matches {pattern!r}")
        return figure


def number(value: float, digits: int = 3) -> str:
    """So many digits that count, without an exponent. Whole digits all stay."""
    if abs(value) >= 10 ** (digits - 1):
        return f"{value:,.0f}"
    text = f"{float(f'{value:.{digits}g}'):,.{digits + 1}f}".rstrip("0").rstrip(".")
    return "0" if text == "-0" else text


def load(directory: Path) -> dict[str, Result]:
    """All files, by the name of their case."""
    results = {}
    for file in sorted(directory.glob("*.json")):
        try:
            results[file.stem] = parse(file.stem, json.loads(file.read_text("utf-8")))
        except (ValueError, KeyError) as error:
            raise ReportError(f"{file.name} cannot be read: {error!r}") from error
    return results


def parse(case: str, whole: Json) -> Result:
    """The content of one file. The tests of faults have forms of their own."""
    runs = [whole, *whole.get("earlier", [])]
    if not all(isinstance(run.get("storage_format"), int) for run in runs):
        raise ReportError(f"{case}.json does not record the storage_format that it was measured on")
    if case in ("chaos", "chaos-tiering"):
        return Result([whole], _chaos(whole))
    if case == "chaos-kafka":
        return Result([whole], _chaos_kafka(whole))
    if case == "chaos-transactions":
        return Result([whole], _chaos_transactions(whole))
    if case == "chaos-groups":
        return Result([whole], _chaos_groups(whole))
    if case in ("simulation", "simulation-large"):
        options = "SEEDS={seeds} FAULTS={faults} FROM={from}".format_map(whole)
        return Result([whole | {"command": f"make simulation {options}"}], _simulation(whole))
    return _of_runs(runs)


def current(results: dict[str, Result]) -> dict[str, Result]:
    """The results without the runs on an old storage format."""
    kept = {}
    for case, result in results.items():
        runs = [run for run in result.runs if run["storage_format"] >= OLDEST_FORMAT]
        if runs:
            kept[case] = result if runs == result.runs else _of_runs(runs)
    return kept


def _of_runs(runs: list[Json]) -> Result:
    return Result(runs, [_figure(one) for run in runs for one in run["measures"]])


def _figure(measure: Json) -> Figure:
    goal = None
    for kind, bound in (measure["goal"] or {}).items():
        goal = Goal(kind == "at_least", bound)
    runs = measure["runs"]
    spread = (min(runs), max(runs)) if len(runs) > 1 else None
    return Figure(measure["name"], measure["unit"], measure["median"], goal, spread)


def _at_most(bound: float | None) -> Goal | None:
    return None if bound is None else Goal(at_least=False, bound=bound)


# The files of `make chaos` do not hold its goals, so they are repeated here.
GAP_GOALS = {
    ("kill-leader", "p50"): 1.5,
    ("kill-leader", "p99"): 3,
    ("roll", "p99"): 0.3,
}
KAFKA_GAP_SECONDS_MAX = 10
REBALANCE_MS_MAX = 3000
UNMOVED_GAP_MS_MAX = 200


def _chaos(whole: Json) -> list[Figure]:
    figures = [Figure("violations", "", whole["violations"], _at_most(0))]
    for kind in whole["kinds"]:
        fault = kind["fault"]
        figures.append(Figure(f"{fault}: injected", "", kind["injected"]))
        figures.append(Figure(f"{fault}: operations ok", "", kind["operations"]["ok"]))
        for cut in ("p50", "p99"):
            if (gap := kind["gap_seconds"][cut]) is not None:
                goal = _at_most(GAP_GOALS.get((fault, cut)))
                figures.append(Figure(f"{fault}: gap {cut}", "s", gap, goal))
    return figures


def _chaos_kafka(whole: Json) -> list[Figure]:
    counts = [it for it in _chaos(whole) if not it.unit]
    gaps = {kind["fault"]: kind["gap_seconds"]["max"] for kind in whole["kinds"]}
    goal = _at_most(KAFKA_GAP_SECONDS_MAX)
    return counts + [Figure(f"{fault}: longest gap", "s", gap, goal) for fault, gap in gaps.items() if gap is not None]


def _chaos_transactions(whole: Json) -> list[Figure]:
    figures = [Figure("violations", "", len(whole["faults"]), _at_most(0))]
    counts = ("rounds", "committed", "refused", "unknown")
    return figures + [Figure(f"{kind['fault']}: {name}", "", kind[name]) for kind in whole["kinds"] for name in counts]


def _chaos_groups(whole: Json) -> list[Figure]:
    violations = sum(kind["violations"] for kind in whole["kinds"])
    figures = [Figure("violations", "", violations, _at_most(0))]
    for kind in whole["kinds"]:
        if "recoveries_ms" in kind:
            times = sorted(kind["recoveries_ms"])
            p50, longest = (times[len(times) // 2], times[-1]) if times else (None,) * 2
            gap = max(kind["unmoved_gaps_ms"], default=None)
        else:
            p50, longest = kind["recovery_ms"]["p50"], kind["recovery_ms"]["max"]
            gap = kind["unmoved_gap_ms_max"]
        longest_goal = None if gap is None else REBALANCE_MS_MAX
        figures += [
            Figure(f"{kind['fault']}: {name}", unit, value, _at_most(bound))
            for name, unit, value, bound in (
                ("rounds", "", kind["rounds"], None),
                ("records", "", kind["records"], None),
                ("allowed duplicates", "", kind["allowed_duplicates"], None),
                ("recovery p50", "ms", p50, None),
                ("longest recovery", "ms", longest, longest_goal),
                ("longest gap of an unmoved member", "ms", gap, UNMOVED_GAP_MS_MAX),
            )
            if value is not None
        ]
    return figures


def _simulation(whole: Json) -> list[Figure]:
    counts = ("power_cuts", "kills", "network_cuts", "acknowledged_records")
    of_large = {"node_messages_per_s": ("messages of a node", "1/s"), "failover_ms": ("failover", "ms")}
    return [
        Figure("simulated time", "s", whole["simulated_s"]),
        *(Figure(it.replace("_", " "), "", whole[it]) for it in counts if whole[it]),
        *(Figure(name, unit, whole[key]) for key, (name, unit) in of_large.items() if whole.get(key)),
        Figure("violating seeds", "", whole["violating_seeds"], _at_most(0)),
    ]
