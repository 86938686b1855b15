"""Compares recorded costs with the budgets of tests/suites.ini, and writes the table of times in the docs."""

from __future__ import annotations

import math
import re
from pathlib import Path

import costs
from costs import Cost
from plan import Plan

PAGE = Path("docs/internals/testing.md")
# These steps do fixed work, so their cost shows how fast the machine is.
CALIBRATIONS = {"calibration", "reference-build"}
# The table leaves out cheaper steps, unless they have a budget.
SHOWN_CPU_SECONDS = 150


def parts(plan: Plan, name: str) -> set[str]:
    """A step with commands stands for itself, and any other for those that it gathers. `test-all` has the builds."""
    steps = plan.needed([name]) if name == "test-all" else [plan.steps[name]]
    gathered = (parts(plan, it) for step in steps if not step.run for it in step.after)
    found = {step.name for step in steps if step.run}.union(*gathered)
    # The yardstick is no part of what it measures.
    return found - (CALIBRATIONS - {name})


def cpu_seconds(plan: Plan, rows: dict[str, Cost], name: str) -> float:
    # A set has another order in each process, and a plain sum could then round to another second.
    return math.fsum(rows[it].cpu_seconds for it in parts(plan, name) if it in rows)


def scaled(plan: Plan, rows: dict[str, Cost]) -> dict[str, float]:
    """Returns the budgets for the machine of these rows."""
    measured = CALIBRATIONS.intersection(rows)
    scale = sum(rows[it].cpu_seconds for it in measured) / sum(plan.steps[it].budget for it in measured)
    return {name: step.budget * scale for name, step in plan.steps.items() if step.budget and name not in CALIBRATIONS}


def excesses(plan: Plan, rows: dict[str, Cost]) -> list[str]:
    return [
        f"{name} takes {used:.0f} CPU seconds, and has a budget of {budget:.0f}"
        for name, budget in scaled(plan, rows).items()
        if (used := cpu_seconds(plan, rows, name)) > budget
    ]


def page(plan: Plan) -> str:
    """Returns the page with the table of the recorded costs."""
    rows = costs.read()
    budgets = scaled(plan, rows)
    lines = [f"{costs.origin()}.", "", "| step | CPU seconds | budget | seconds |", "|---|---|---|---|"]
    for name in sorted(plan.steps, key=lambda it: -cpu_seconds(plan, rows, it)):
        used = cpu_seconds(plan, rows, name)
        if used and (name in budgets or (name in rows and used >= SHOWN_CPU_SECONDS)):
            budget = f"{budgets[name]:,.0f}" if name in budgets else ""
            seconds = f"{rows[name].seconds:,.0f}" if name in rows else ""
            lines.append(f"| `{name}` | {used:,.0f} | {budget} | {seconds} |")
    before, _, after = re.split(r"(?<=<!-- costs: begin -->\n)|(?=<!-- costs: end -->)", PAGE.read_text())
    return before + "\n".join(lines) + "\n" + after
