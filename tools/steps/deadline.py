"""Keeps a run within the time limit of CI, by leaving suites to the next whole run."""

import os
import time
from dataclasses import dataclass, field

import costs
from plan import Lane, Step

# A step without a recorded cost is taken to last this long.
UNKNOWN_SECONDS = 300.0
# A step may take this many times as long as its record, on a busier or slower machine.
MARGIN = 1.5


@dataclass
class Deadline:
    # Seconds since the epoch.
    end: float
    # The steps that run whatever the time.
    required: list[Step]
    deferred: list[str] = field(default_factory=list)
    ended: set[str] = field(default_factory=set)

    def admits(self, step: Step) -> bool:
        recorded = costs.read()
        cost = recorded.get(step.name, costs.Cost(step.name, UNKNOWN_SECONDS, UNKNOWN_SECONDS))
        # The recorded time of a step in the background is mostly that of the steps to which it has yielded.
        seconds = cost.cpu_seconds if step.lane is Lane.BACKGROUND else cost.seconds
        # Required steps in the background get no processor while suites run, so their time must be left over.
        owed = (recorded[it.name] for it in self.required if it.name in recorded and it.name not in self.ended)
        seconds += sum(it.cpu_seconds for it in owed) / (os.process_cpu_count() or 1)
        fits = time.time() + MARGIN * seconds < self.end and set(step.after).isdisjoint(self.deferred)
        if fits or step in self.required:
            return True
        self.deferred.append(step.name)
        return False

    def ends(self, step: Step) -> bool:
        """The background may have had no processor time. Any other step goes on, so a suite that hangs still fails."""
        is_over = step.lane is Lane.BACKGROUND and time.time() > self.end and step not in self.required
        if is_over:
            self.deferred.append(step.name)
        return is_over
