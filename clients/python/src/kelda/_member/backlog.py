"""The records that a member holds, and the order in which they may run."""

from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass

from kelda._record import Record

Place = tuple[str, int]
"""Topic and partition."""


@dataclass(slots=True, eq=False)
class Job:
    """A record for one call of the handler. The handler may change `record`, so the rest are copies."""

    record: Record
    place: Place
    offset: int
    size: int
    lease_id: int
    lane: Hashable | None
    """Jobs of one lane run one at a time: those of a partition, or of a key in it."""


class Backlog:
    """Jobs that wait or run.

    The broker keeps the order of a key, too, but it may deliver a record again while a handler that has lost
    it still runs.
    """

    def __init__(self) -> None:
        self.running: set[Job] = set()
        self.waiting = 0
        self.bytes = 0
        self._ready: deque[Job] = deque()
        # For each lane with a job that is ready or runs: the jobs behind that one.
        self._lanes: dict[Hashable, deque[Job]] = {}

    def push(self, job: Job) -> None:
        """Takes a job."""
        self.waiting += 1
        self.bytes += job.size
        if job.lane in self._lanes:
            self._lanes[job.lane].append(job)
            return
        if job.lane is not None:
            self._lanes[job.lane] = deque()
        self._ready.append(job)

    def start(self) -> Job | None:
        """Returns the next job that may run."""
        if not self._ready:
            return None
        job = self._ready.popleft()
        self.waiting -= 1
        self.running.add(job)
        return job

    def finish(self, job: Job) -> None:
        """Lets the next job of its lane run."""
        self.running.remove(job)
        self.bytes -= job.size
        if job.lane is None:
            return
        if behind := self._lanes[job.lane]:
            self._ready.append(behind.popleft())
        else:
            del self._lanes[job.lane]

    def remove(self, is_removed: Callable[[Job], bool]) -> list[Job]:
        """Takes waiting jobs out."""
        jobs = [*self._ready, *(job for behind in self._lanes.values() for job in behind)]
        self._ready.clear()
        self._lanes = {job.lane: deque() for job in self.running if job.lane is not None}
        self.waiting = 0
        self.bytes = sum(job.size for job in self.running)
        removed = []
        for job in jobs:
            if is_removed(job):
                removed.append(job)
            else:
                self.push(job)
        return removed
