"""Run with `python3 -B -m unittest discover -s bench/peers`."""

import unittest

from parts import earlier_runs
from table_parts import beside


class Tables(unittest.TestCase):
    def test_a_ratio_is_that_of_kelda_to_the_other_side_in_the_same_round(self) -> None:
        runs = {"nats": [{"rate": it} for it in (1, 4, 10)], "kelda": [{"rate": it} for it in (3, 4, 30)]}
        *_, ratio = beside("row", "calls/s", runs, 3.5)
        self.assertEqual((ratio["median"], ratio["unit"], ratio["met"]), (3, "x NATS", False))

    def test_a_shorter_time_meets_its_goal(self) -> None:
        *_, ratio = beside("row", "ms", {"kelda": [{"p99": 1}], "kafka": [{"p99": 2}]}, 1, "p99")
        self.assertEqual((ratio["median"], ratio["met"]), (0.5, True))

    def test_a_repeated_part_loses_its_old_figures_and_faults(self) -> None:
        old = {"command": "old", "measures": [{"part": "read"}, {"part": "keys"}], "faults": ["scale"]}
        saved = {"command": "new", "measures": [{"part": "plain"}], "faults": [], "earlier": [old]}
        kept = [{"command": "old", "measures": [{"part": "read"}], "faults": []}]
        self.assertEqual(earlier_runs(saved, ["keys", "scale", "plain"]), kept)
        self.assertEqual([it.get("earlier") for it in earlier_runs(saved, [])], [None, None])
