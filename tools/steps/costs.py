"""Reads and writes the costs of steps and tests: tests/costs.tsv, and the journal of a run in the same format."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

RECORDED = Path(__file__).resolve().parents[2] / "tests/costs.tsv"
# This variable names the journal, so that the runner adds its tests to the steps of the same run.
JOURNAL = "TEST_JOURNAL"


class Cost(NamedTuple):
    # Only the name of a test has `::` in it.
    name: str
    cpu_seconds: float
    seconds: float

    def __str__(self) -> str:
        return f"{self.name}\t{self.cpu_seconds:.1f}\t{self.seconds:.1f}\n"


def read(file: Path = RECORDED) -> dict[str, Cost]:
    # An interruption may have cut the last line.
    lines = file.read_text().split("\n")[:-1] if file.exists() else []
    rows = [line.split("\t") for line in lines if not line.startswith("#")]
    return {name: Cost(name, float(cpu), float(seconds)) for name, cpu, seconds in rows}


def write(file: Path, origin: str, rows: Iterable[Cost]) -> None:
    ordered = sorted(rows, key=lambda row: ("::" in row.name, row.name))
    file.write_text(f"# {origin}\n# step or test\tCPU seconds\tseconds\n{''.join(map(str, ordered))}")


def origin(file: Path = RECORDED) -> str:
    return file.read_text().partition("\n")[0].removeprefix("# ") if file.exists() else ""


def noted() -> dict[str, Cost]:
    """Returns what has passed in the present whole run."""
    return read(Path(os.environ[JOURNAL])) if os.environ.get(JOURNAL) else {}


def note(passed: Cost) -> None:
    if journal := os.environ.get(JOURNAL):
        with open(journal, "a") as file:
            file.write(str(passed))
