"""Writes docs/reference/benchmarks.md: one figure for each thing, and none of an old storage format."""

import re

import cases
from results import OLDEST_FORMAT, Figure, Result, current
from sections import CHAPTERS, SECTIONS, SYSTEMS, Section
from tables import machines, origin, table, wrap

INTRODUCTION = """\
<!-- Generated from bench/results by `python3 -B bench/report`; the text is in its manual.py and sections.py. -->
# Benchmarks

To measure a running broker on your own hardware:

```sh
kelda bench produce --create --topic load --seconds 10
kelda bench consume --topic load
```

`kelda bench` first warns if it or the node is not optimised. Nodes before 0.5 do not tell.
To repeat a measurement of this page, run its case from a clone of the repository.
Each small heading below is the name of a case.

```sh
make bench BENCH=latency    # builds a release binary, runs one case, and regenerates this page
make bench-peers            # the case peers
```

[bench/README.md](../../bench/README.md) describes all cases, and [bench/results.md](../../bench/results.md) has the
full tables, the goals, and what limits each figure.

## Method

The clients and all nodes run on one machine and share one disk. Every ack follows an fsync. All figures were measured
on storage format {formats}.

A figure is the median of its runs, and two runs of one build can differ by a tenth or more. A figure such as 0.9x is
a ratio; it carries over to other machines better than an absolute figure does. p50 is the median latency, and p99 is
the latency that 99 % of the records stay below. Rates in MB/s count the values of the records."""
CASES = {case.name: case for chapter in cases.CHAPTERS.values() for case in chapter}
# The units of the results that a reader would not understand.
UNITS = {"1/s": "a second", "B/B": "bytes", "settled/s": "records/s"}


def render(results: dict[str, Result]) -> str:
    """The whole page."""
    results = current(results)
    runs = [run for it in SECTIONS if it.case in results for run in results[it.case].runs]
    formats = sorted({run["storage_format"] for run in runs}) or [OLDEST_FORMAT]
    blocks = [INTRODUCTION.format(formats=" or ".join(map(str, formats)))]
    for title, chapter in CHAPTERS.items():
        if measured := [block for it in chapter if it.case in results for block in _section(it, results[it.case])]:
            blocks += [f"## {title}", *measured]
    return "\n\n".join([*blocks, "## Machines", machines(runs)]) + "\n"


def amount(figure: Figure, unit: str = "") -> str:
    """A figure with its unit. `unit` is for a figure that has none."""
    unit = figure.unit or unit
    return f"{figure.value}x" if re.match(r"x\b", unit) else f"{figure.value} {UNITS.get(unit, unit)}".strip()


def _section(section: Section, result: Result) -> list[str]:
    blocks = [f"### {section.case}", wrap(section.text)]
    if section.comparison:
        blocks.append(_comparison(section, result))
    rows = [_row(label, pattern, result) for label, pattern in section.rows.items()]
    blocks.append(table(["measurement", "result"], rows))
    if len(result.runs) > 1 and not any(run.get("faults") for run in result.runs):
        link = f"[The full tables](../../bench/results.md#{section.case})"
        return [*blocks, f"{link} name the command, machine and build of each part."]
    origins = [origin(CASES[section.case], run) for run in result.runs]
    # The page shows no comparison with an earlier build, but bench/peers refuses some parts without one.
    origins = [it if "bench/peers" in it else it.replace(" --earlier BINARY", "") for it in origins]
    return [*blocks, wrap(" ".join(origins))]


def _row(label: str, pattern: str, result: Result) -> list[str]:
    figure = result.find(pattern)
    match = re.search(pattern, figure.key) if figure else None
    if figure is None or match is None:
        return [label.format("N"), "not measured"]
    return [label.format(*match.groups()), amount(figure, match.groupdict().get("unit", ""))]


def _comparison(section: Section, result: Result) -> str:
    rows = []
    for label, row in section.comparison.items():
        figures = [result.find(rf"{row}: {system} \[") for system in SYSTEMS]
        rows.append([label, *(it.value if it else "" for it in figures)])
    return table(["load", *SYSTEMS], rows)
