"""Reads the steps of tests/suites.ini, and finds those that a run needs."""

from __future__ import annotations

import configparser
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum


class Lane(Enum):
    # The step measures or bounds time. Nothing runs beside it.
    EXCLUSIVE = "exclusive"
    # The step depends on time, or keeps all cores busy. Only background steps run beside it.
    ALONE = "alone"
    # The step mostly waits, so it shares the machine with another one.
    SHARED = "shared"
    # The step does not depend on time, and gets the processor time that the others leave.
    BACKGROUND = "background"


@dataclass(frozen=True)
class Step:
    name: str
    # Shell commands. A step without any only gathers its prerequisites.
    run: str = ""
    help: str = ""
    after: tuple[str, ...] = ()
    # Names for tools/install.
    tools: tuple[str, ...] = ()
    # A step without paths runs after every change.
    paths: tuple[str, ...] = ()
    # If its paths have changed, the step runs although the deadline has passed.
    required: bool = False
    # The packages that the step links or starts. Without any, it has those of its prerequisites.
    crates: tuple[str, ...] = ()
    # CPU seconds.
    budget: int = 0
    # Two steps with the same lock write to the same folder, and never run at once.
    locks: tuple[str, ...] = ()
    lane: Lane = Lane.SHARED


@dataclass(frozen=True)
class Plan:
    # In the order of the file.
    steps: dict[str, Step]
    # The paths that no suite needs to name.
    known: tuple[str, ...]

    def needed(self, names: Iterable[str], skipped: Iterable[str] = ()) -> list[Step]:
        """Returns these steps with their prerequisites, without the skipped ones and what only they need."""
        found, left_out, waiting = set(), set(skipped), list(names)
        while waiting:
            name = waiting.pop()
            if name not in found and name not in left_out:
                found.add(name)
                waiting += self.steps[name].after
        return [step for step in self.steps.values() if step.name in found]

    def crates(self, name: str) -> set[str]:
        step = self.steps[name]
        return set(step.crates) - {"none"} if step.crates else {crate for it in step.after for crate in self.crates(it)}


def parse(text: str) -> Plan:
    """Raises ValueError for an unknown key, lane or prerequisite, since a misspelt one would silently drop a check."""
    file = configparser.ConfigParser(interpolation=configparser.ExtendedInterpolation())
    file.read_string(text)
    steps = {}
    for name in file.sections():
        keys = {key: value for key, value in file[name].items() if key not in file.defaults()}
        steps[name] = Step(
            name,
            run=keys.pop("run", ""),
            help=keys.pop("help", ""),
            after=tuple(keys.pop("after", "").split()),
            tools=tuple(keys.pop("tools", "").split()),
            paths=tuple(keys.pop("paths", "").split()),
            required=bool(keys.pop("required", "")) and file.getboolean(name, "required"),
            crates=tuple(keys.pop("crates", "").split()),
            budget=int(keys.pop("budget", "0")),
            locks=tuple(keys.pop("locks", "").split()),
            lane=Lane(keys.pop("lane", "shared")),
        )
        unknown = [*keys, *(it for it in steps[name].after if not file.has_section(it))]
        if unknown:
            raise ValueError(f"step {name} names what does not exist: {', '.join(unknown)}")
    return Plan(steps, tuple(file.defaults().get("known", "").split()))
