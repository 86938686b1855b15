"""Writes bench/results.md, which has the tables, goals and bounds of all cases."""

import re
import textwrap
from collections.abc import Iterable, Sequence

from cases import CHAPTERS, Case
from results import OLDEST_FORMAT, Figure, Json, ReportError, Result, number

INTRODUCTION = """\
<!-- Generated from bench/results by `python3 -B bench/report`; the text is in its cases.py. -->
# All results, goals and bounds

[The manual](../docs/reference/benchmarks.md) has the main figures, and [README.md](README.md) says how to run a case.
A figure is the median of its runs. A column *result* adds the lowest and the highest, unless there was only one.
Runs of one build differ by a tenth and more, so compare ratios, and absolute figures only within a case.
A *bound* says what limits a figure. Where a case names no bound, none is known.

![Kelda beside NATS, Kafka, Redis and RabbitMQ: nine rows of the case peers](peers.svg)"""
# kelda-bench records all of its options, also those that a case does not read.
RARE_OPTIONS = ("--idle-seconds", "--entries", "--soak-minutes", "--restart-mib", "--backup-mib", "--stored-gib")
WIDTH = 140


def render(results: dict[str, Result]) -> str:
    """The whole page."""
    cases = [case for chapter in CHAPTERS.values() for case in chapter]
    if odd := set(results) - {case.name for case in cases}:
        raise ReportError(f"cases.py lacks these cases of bench/results: {', '.join(sorted(odd))}")
    runs = [run for case in cases if case.name in results for run in results[case.name].runs]
    blocks = [INTRODUCTION, _contents(results)]
    for title, chapter in CHAPTERS.items():
        blocks.append(f"## {title}")
        for case in chapter:
            blocks += section(case, results.get(case.name))
    blocks += ["## Machines", machines(runs)]
    return "\n\n".join(blocks) + "\n"


def machines(runs: Iterable[Json]) -> str:
    """Describes each kind of machine once."""
    kinds: list[Json] = []
    # The longest descriptions first: bench/peers does not describe the disk.
    for machine in sorted((run["machine"] for run in runs if "machine" in run), key=len, reverse=True):
        if not any(machine.items() <= kind.items() for kind in kinds):
            kinds.append(machine)
    fields = ("processor", "cores", "memory_gib", "kernel", "disk", "file_system")
    head = ["processor", "cores", "GiB", "kernel", "disk", "file system"]
    rows = [[str(kind.get(field, "")) for field in fields] for kind in kinds]
    return f"Two machines of a kind differ in speed.\n\n{table(head, rows)}"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table in Markdown."""
    lines = [f"| {' | '.join(cells)} |" for cells in (head, *rows)]
    lines.insert(1, "|" + "---|" * len(head))
    return "\n".join(lines)


def wrap(text: str) -> str:
    """A paragraph with lines as long as those of the other pages."""
    return textwrap.fill(text, WIDTH, break_long_words=False, break_on_hyphens=False)


def section(case: Case, result: Result | None) -> list[str]:
    """The paragraphs and tables of a case."""
    blocks = [f"### {case.name}", wrap(case.measures)]
    if result is None:
        return [*blocks, "This case has no result."]
    for run in result.runs:
        sentences = [origin(case, run)]
        if "earlier_build" in run:
            sentences.append(f"The earlier build is that of {run['earlier_build']}.")
        if run["storage_format"] < OLDEST_FORMAT:
            sentences.append(f"**Out of date:** measured on storage format {run['storage_format']}.")
        blocks.append(wrap(" ".join(sentences)))
    rest = result.figures
    if case.systems and (matched := [it for it in rest if it.name.partition(": ")[2] in (*case.systems, "ratio")]):
        blocks.append(_comparison(case.systems, matched))
        rest = [it for it in rest if it not in matched]
    for pattern in case.grids:
        if matched := [it for it in rest if re.search(pattern, it.key)]:
            blocks.append(_grid(pattern, matched))
            rest = [it for it in rest if it not in matched]
    rest = [it for it in rest if it.goal or re.search(case.also, it.key)]
    if rest:
        blocks.append(_list(rest))
    if case.bound:
        blocks.append(wrap(f"**Bound:** {case.bound}"))
    missed = {it.name.partition(".")[0] for it in result.figures if it.missed}
    blocks += [wrap(f"**Bound of {row}:** {text}") for row, text in case.row_bounds.items() if row in missed]
    return blocks


def _contents(results: dict[str, Result]) -> str:
    def links(chapter: Sequence[Case], missed: bool) -> str:
        return ", ".join(
            f"[{case.name}](#{case.name})"
            for case in chapter
            if case.name in results and any(it.missed for it in results[case.name].figures) == missed
        )

    rows = [[name, links(it, False), links(it, True)] for name, it in CHAPTERS.items()]
    return table(["cases", "no goal missed", "a goal missed"], rows)


def origin(case: Case, run: Json) -> str:
    """The command, machine and circumstances of a run."""
    command = run["command"].replace("cargo run --release -p kelda-bench --", "kelda-bench")
    for option in RARE_OPTIONS:
        if option not in case.options:
            command = re.sub(rf" {option} \S+", "", command)
    text = f"`{command}`"
    if "machine" in run:
        processor = re.sub(r"\(R\)| Processor.*", "", run["machine"]["processor"])
        text += f" on [{processor}](#machines)"
    if "date" in run:
        text += f", {run['date']}"
    if parts := [it["part"] for it in run.get("measures", []) if "part" in it]:
        text += f", for the parts {', '.join(dict.fromkeys(parts))}"
    if "rivals" in run:
        text += ", beside " + ", ".join(map(" ".join, run["rivals"].items()))
    sentences = [f"{text}."]
    if "note" in run:
        sentences.append(run["note"])
    sentences += [f"**Failed:** {line}." for line in run.get("faults", [])]
    return " ".join(sentences)


def _list(figures: Sequence[Figure]) -> str:
    # What all names begin with stands once, in the head.
    shared = figures[0].name.rpartition(", ")[0]
    while shared and not all(it.name.startswith(f"{shared}, ") for it in figures):
        shared = shared.rpartition(", ")[0]
    rows = [[it.name.removeprefix(shared).removeprefix(", "), *_result_and_goal(it)] for it in figures]
    return table([shared, "result", "goal"], rows)


def _result_and_goal(figure: Figure) -> list[str]:
    value = f"{figure.value} {figure.unit}".replace(" 1/s", "/s").strip()
    if figure.spread:
        value += f" ({' to '.join(map(number, figure.spread))})"
    verdict = "**missed**" if figure.missed else "met"
    return [value, f"{figure.goal}: {verdict}" if figure.goal else ""]


def _comparison(systems: Sequence[str], figures: Sequence[Figure]) -> str:
    rows: dict[str, dict[str, Figure]] = {}
    for figure in figures:
        row, _, column = figure.name.partition(": ")
        rows.setdefault(row, {})[column] = figure
    lines = []
    for row, cells in rows.items():
        unit = next(cells[it].unit for it in systems if it in cells)
        values = [cells[it].value if it in cells else "" for it in systems]
        ratio = _result_and_goal(cells["ratio"]) if "ratio" in cells else ["", ""]
        lines.append([f"{row}, {unit}", *values, *ratio])
    return table(["", *systems, "result", "goal"], lines)


def _grid(pattern: str, figures: Sequence[Figure]) -> str:
    columns: dict[tuple[str, str], dict[str, Figure]] = {}
    rows: dict[str, None] = {}
    for figure in figures:
        match = re.search(pattern, figure.key)
        assert match
        column = columns.setdefault((match["column"], figure.unit), {})
        if match["row"] in column:
            raise ReportError(f"{figure.key} shares its cell with another figure")
        column[match["row"]], rows[match["row"]] = figure, None
    head, lines = [""], [[row] for row in rows]
    for (name, unit), column in columns.items():
        goals = {figure.goal for figure in column.values()}
        shared = goals.pop() if len(goals) == 1 else None
        head.append(", ".join(filter(None, [name, unit, f"goal {shared}" if shared else ""])))
        for line in lines:
            line.append(_cell(column.get(line[0]), with_goal=shared is None))
    return table(head, lines)


def _cell(figure: Figure | None, with_goal: bool) -> str:
    if figure is None:
        return ""
    if figure.goal is None:
        return figure.value
    goal = f" ({figure.goal})" if with_goal else ""
    return f"{figure.value}{goal}: {'**missed**' if figure.missed else 'met'}"
