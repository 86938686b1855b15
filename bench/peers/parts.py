"""Lets a run repeat some parts of a case, and keep the figures of the others."""

from collections.abc import Collection
from typing import Any


def earlier_runs(saved: dict[str, Any], repeated: Collection[str]) -> list[dict[str, Any]]:
    """The runs of a saved result, without the figures and the faults of the repeated parts."""
    kept = []
    for run in [saved, *saved.get("earlier", [])]:
        rest = {
            "measures": [it for it in run["measures"] if it["part"] not in repeated],
            "faults": [it for it in run["faults"] if it not in repeated],
        }
        if any(rest.values()):
            kept.append({field: value for field, value in run.items() if field != "earlier"} | rest)
    return kept
