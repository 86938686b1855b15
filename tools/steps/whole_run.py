"""Continues a whole run from its journal, and records one that has passed."""

from __future__ import annotations

import os
import platform
import re
from pathlib import Path

import budgets
import changes
import costs
from plan import Plan

JOURNAL = Path("target/whole-run.tsv")
HIGHEST = Path("target/highest-costs.tsv")


def processor() -> str:
    info = Path("/proc/cpuinfo")
    model = re.search(r"model name\s*: (.*)", info.read_text()) if info.exists() else None
    return model[1] if model else platform.machine()


class WholeRun:
    def __init__(self, root: Path) -> None:
        self._root = root
        self._commit = changes.clean_commit(root)
        self._origin = f"A whole run of {(self._commit or 'changes')[:8]} on {os.cpu_count()} cores of {processor()}"
        # The steps and tests that have passed in earlier parts of this run.
        self.passed = costs.read(JOURNAL) if self._commit and costs.origin(JOURNAL) == self._origin else {}
        if self.passed:
            print(f"this continues the run of {JOURNAL}: delete that file to begin anew", flush=True)
        JOURNAL.parent.mkdir(exist_ok=True)
        costs.write(JOURNAL, self._origin, self.passed.values())
        os.environ[costs.JOURNAL] = str(root / JOURNAL)

    def note(self, cost: costs.Cost, has_passed: bool) -> None:
        """A step that runs again finds a part of its work done, so its highest cost of all attempts counts."""
        rows = costs.read(HIGHEST)
        rows[cost.name] = max(cost, rows.get(cost.name, cost))
        costs.write(HIGHEST, "Attempts at a whole run", rows.values())
        if has_passed:
            costs.note(rows[cost.name])

    def record(self, plan: Plan) -> bool:
        """Returns whether the run has kept its budgets."""
        rows = costs.read(JOURNAL)
        HIGHEST.unlink(missing_ok=True)
        if excesses := budgets.excesses(plan, rows):
            print(*excesses, f"{JOURNAL} has the costs", sep="\n")
            return False
        if self._commit and self._commit == changes.clean_commit(self._root):
            (self._root / changes.RECORD).write_text(f"{self._commit}\n")
            costs.write(costs.RECORDED, self._origin, rows.values())
            budgets.PAGE.write_text(budgets.page(plan))
            print(f"{changes.RECORD}, tests/costs.tsv and {budgets.PAGE} now have this run: commit them")
        else:
            print("the run is not recorded, since its files are not those of one commit")
        JOURNAL.unlink()
        return True

    def leave(self) -> None:
        """Drops the journal if the files have changed during the run, since its results then belong to no commit."""
        if self._commit != changes.clean_commit(self._root):
            JOURNAL.unlink(missing_ok=True)
