"""Run with `python3 -B -m unittest discover -s bench/report`."""

import json
import statistics
import unittest
from pathlib import Path

import chart
import manual
import readme
import tables
from cases import CHAPTERS, Case
from results import OLDEST_FORMAT, Figure, Goal, Json, ReportError, Result, load, number, parse
from sections import SECTIONS

RESULTS = Path(__file__).resolve().parents[1] / "results"
CURRENT = {"storage_format": OLDEST_FORMAT}


def measure(name: str, runs: list[float], goal: Json | None = None) -> Json:
    """A figure as kelda-bench writes it."""
    return {"name": name, "unit": "ms", "runs": runs, "median": statistics.median(runs), "goal": goal}


def section(case: Case, whole: Json) -> str:
    """The section of a case whose file has this content."""
    return "\n".join(tables.section(case, parse(case.name, CURRENT | whole)))


def on_format(storage_format: int) -> dict[str, Result]:
    """The stored results, as if all had been measured on this format."""
    results = load(RESULTS)
    for result in results.values():
        for run in result.runs:
            run["storage_format"] = storage_format
    return results


class Numbers(unittest.TestCase):
    """Rounding."""

    def test_three_digits_count_and_whole_ones_stay(self) -> None:
        values = (29958.3, 100, 99.96, 10, 1.256, 0.0667, -0.982, 0, -0.00001)
        texts = ["29,958", "100", "100", "10", "1.26", "0.0667", "-0.982", "0", "0"]
        self.assertEqual([number(it) for it in values], texts)

    def test_a_miss_is_not_rounded_to_its_goal(self) -> None:
        self.assertEqual(Figure("rate", "x", 0.9699, Goal(True, 0.97)).value, "0.9699")


class Page(unittest.TestCase):
    """Tables."""

    def test_a_list_has_median_range_and_verdict(self) -> None:
        measures = [
            measure("load, slow", [9, 1, 3], {"at_most": 2}),
            measure("load, just", [2], {"at_least": 2}),
            measure("load, detail", [7]),
        ]
        text = section(Case("case", ""), {"command": "run", "measures": measures})
        self.assertIn("| slow | 3 ms (1 to 9) | ≤ 2: **missed** |", text)
        self.assertIn("| just | 2 ms | ≥ 2: met |", text)
        self.assertNotIn("detail", text)

    def test_a_grid_puts_each_figure_into_its_own_cell(self) -> None:
        case = Case("case", "", grids=(r"(?P<row>\w+): (?P<column>\w+)",))
        measures = [measure("a: x", [1]), measure("b: y", [4], {"at_most": 3}), measure("a: y", [2])]
        text = section(case, {"command": "run", "measures": measures})
        self.assertIn("|  | x, ms | y, ms |\n|---|---|---|\n| a | 1 | 2 |\n| b |  | 4 (≤ 3): **missed** |", text)
        with self.assertRaises(ReportError):
            section(case, {"command": "run", "measures": [*measures, measure("a: x", [5])]})

    def test_a_comparison_has_a_column_for_each_system_and_names_a_failure(self) -> None:
        ratio = measure("a: ratio", [2, 3, 4], {"at_most": 1}) | {"unit": "x Y"}
        measures = [measure("a: Y", [2]), measure("a: X", [6]), ratio, measure("b: Y", [5]), measure("b: Y, CPU", [7])]
        whole = {"command": "run", "measures": measures, "faults": ["X in b"]}
        text = section(Case("case", "", systems=("X", "Y")), whole)
        self.assertIn("| a, ms | 6 | 2 | 3 x Y (2 to 4) | ≤ 1: **missed** |\n| b, ms |  | 5 |  |  |", text)
        self.assertIn("**Failed:** X in b.", text)
        self.assertNotIn("CPU", text)

    def test_only_a_row_that_misses_its_goal_has_its_bound(self) -> None:
        measures = [measure("1. a", [1], {"at_most": 2}), measure("2. b", [3], {"at_most": 2})]
        text = section(Case("case", "", row_bounds={"1": "disk", "2": "CPU"}), {"command": "run", "measures": measures})
        self.assertIn("**Bound of 2:** CPU", text)
        self.assertNotIn("disk", text)

    def test_the_parts_of_an_earlier_run_keep_their_command(self) -> None:
        old = CURRENT | {"command": "old", "measures": [measure("rest", [5], {"at_most": 9}) | {"part": "idle"}]}
        text = section(Case("groups", ""), {"command": "new", "measures": [], "earlier": [old]})
        self.assertIn("`old`, for the parts idle.", text)
        self.assertIn("| rest | 5 ms | ≤ 9: met |", text)

    def test_recoveries_of_consumer_groups_are_summed_up(self) -> None:
        kind = {"fault": "f", "rounds": 1, "records": 1, "allowed_duplicates": 0, "violations": 2}
        times = {"recoveries_ms": [10, 20, 3001], "unmoved_gaps_ms": [50, 201, 60]}
        result = parse("chaos-groups", CURRENT | {"kinds": [kind | times]})
        self.assertEqual(result.get("p50").median, 20)
        self.assertEqual([it.median for it in result.figures if it.missed], [2, 3001, 201])


class Chart(unittest.TestCase):
    """Bars."""

    def test_bars_begin_at_zero_and_are_as_long_as_their_figure(self) -> None:
        bars = {"Kelda": Figure("", "", 50), "NATS": Figure("", "", 25, spread=(20, 90)), "Redis": None}
        panel = chart.Panel("", "MB/s", bars)
        self.assertEqual(chart.axis_end(panel), 100)
        svg = "".join(chart.draw(panel, 100))
        self.assertRegex(svg, f'width="{chart.BAR_WIDTH / 2}" [^>]*{chart.KELDA}')
        self.assertRegex(svg, f'width="{chart.BAR_WIDTH / 4}" [^>]*{chart.PEER}')
        self.assertIn("not measured", svg)

    def test_each_bar_is_the_figure_of_its_system(self) -> None:
        for row in chart.rows(load(RESULTS)).values():
            for panel in row:
                self.assertIsNotNone(panel.bars["Kelda"], panel.title)
                for system, figure in panel.bars.items():
                    if figure:
                        self.assertTrue(figure.key.endswith(f": {system} [{panel.unit}]"))


class Manual(unittest.TestCase):
    """The page for users."""

    def test_no_figure_of_an_old_format_appears(self) -> None:
        old = on_format(OLDEST_FORMAT - 1)
        text = manual.render(old)
        self.assertNotIn("###", text)
        self.assertNotIn("| result |", text)
        self.assertEqual(readme.render(readme.START + readme.END, old).count(readme.NOT_MEASURED), 5)
        self.assertIn("**Out of date:**", tables.render(old))

    def test_a_new_run_of_one_part_does_not_bring_the_old_parts_along(self) -> None:
        old = {"command": "old", "storage_format": 6, "measures": [measure("3 nodes, QUEUE, 8 members", [111])]}
        new = CURRENT | {"command": "new", "measures": [measure("takeover of 9 from kill -9", [222])], "earlier": [old]}
        text = manual.render({"groups": parse("groups", new)})
        self.assertIn("| 222 ms |", text)
        self.assertNotIn("111", text)

    def test_a_result_without_its_format_is_refused(self) -> None:
        with self.assertRaisesRegex(ReportError, "storage_format"):
            parse("latency", {"command": "run", "measures": []})

    def test_each_row_finds_its_figure(self) -> None:
        results = load(RESULTS)
        for it in (it for it in SECTIONS if it.case in results):
            for pattern in [*it.rows.values(), *(rf"{row}: Kelda \[" for row in it.comparison.values())]:
                with self.subTest(it.case, pattern=pattern):
                    self.assertIsNotNone(results[it.case].find(pattern))

    def test_the_page_stays_short_when_all_is_measured(self) -> None:
        self.assertLessEqual(len(manual.render(on_format(OLDEST_FORMAT)).split()), 2500)


class Readme(unittest.TestCase):
    """The five figures."""

    def test_only_the_text_between_the_marks_changes(self) -> None:
        results = on_format(OLDEST_FORMAT)
        rates = [Figure("rate", "MB/s", 1), Figure("rate", "records/s", 12345)]
        results["unary"] = Result(results["unary"].runs, rates)
        text = readme.render(f"a{readme.START}stale{readme.END}z", results)
        self.assertTrue(text.startswith(f"a{readme.START}") and text.endswith(f"{readme.END}z"))
        self.assertNotIn("stale", text)
        self.assertIn("#unary) | 12,345 records/s |", text)
        with self.assertRaises(ReportError):
            readme.render("no marks", results)


class StoredResults(unittest.TestCase):
    """The files of bench/results."""

    def test_the_page_shows_every_verdict_of_the_benchmarks(self) -> None:
        for case in (case for chapter in CHAPTERS.values() for case in chapter):
            file = RESULTS / f"{case.name}.json"
            whole = json.loads(file.read_text("utf-8")) if file.exists() else {}
            if "measures" not in whole:
                continue
            runs = [whole, *whole.get("earlier", [])]
            verdicts = [it["met"] for run in runs for it in run["measures"]]
            text = "\n".join(tables.section(case, parse(case.name, whole)))
            with self.subTest(case.name):
                self.assertEqual(text.count(": met |"), verdicts.count(True))
                self.assertEqual(text.count(": **missed** |"), verdicts.count(False))

    def test_a_case_without_a_file_says_so(self) -> None:
        results = load(RESULTS)
        del results["security"]
        self.assertRegex(tables.render(results), r"### security\n\n[^#]*This case has no result")

    def test_a_file_without_a_case_is_refused(self) -> None:
        results = load(RESULTS)
        with self.assertRaisesRegex(ReportError, "old-latency"):
            tables.render(results | {"old-latency": results["latency"]})
