"""Run with `python3 -B -m unittest discover -s bench/peers`."""

import unittest

import summary
from loads import LOADS, UNITS


def ratios(values: dict[tuple[str, str], list[float]]) -> list[tuple[float, bool]]:
    """Median and verdict of each ratio, for runs by the end of their load's title and their system."""
    runs = {
        (next(it for it in LOADS if it.title.endswith(title)), system): [dict.fromkeys(UNITS, it) for it in rounds]
        for (title, system), rounds in values.items()
    }
    return [(it["median"], it["met"]) for it in summary.rows(runs) if it["goal"]]


class Goals(unittest.TestCase):
    def test_a_rate_must_reach_its_goal_beside_the_same_round_of_the_peer(self) -> None:
        self.assertEqual(ratios({("in turn", "kelda"): [3, 4, 30], ("in turn", "nats"): [1, 4, 10]}), [(3, True)])

    def test_a_time_must_stay_below_its_goal(self) -> None:
        self.assertEqual(ratios({("LOG", "kelda"): [5], ("LOG", "nats"): [4]}), [(1.25, False), (1.25, True)])

    def test_many_partitions_are_compared_with_few(self) -> None:
        values = {("without keys, 1,000 partitions", "kelda"): [1.0], ("without keys, 8 partitions", "kelda"): [2.0]}
        self.assertEqual(ratios(values), [(0.5, False)])

    def test_no_goal_is_claimed_without_its_peer(self) -> None:
        self.assertEqual(ratios({("in turn", "kelda"): [9], ("in turn", "redis"): [1]}), [])

    def test_every_goal_has_a_peer_that_is_measured(self) -> None:
        runs = {(load, system): [dict.fromkeys(UNITS, 1.0)] for load in LOADS for system in load.systems}
        goals = [goal for load in LOADS for goal in load.figures.values() if goal]
        self.assertEqual(sum(bool(it["goal"]) for it in summary.rows(runs)), len(goals))
