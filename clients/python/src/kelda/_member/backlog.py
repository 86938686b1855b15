"""The records that a member holds, and the order in which they may run."""

from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass

from kelda._record import Record

Place = tuple[str, int]
"""Topic and partition."""


@dataclass(slots=True, eq=False)
class Job:
    """A record for the handler. The handler may change `record`, so the rest are copies."""

    record: Record
    place: Place
    offset: int
    size: int
    lease_id: int
    lane: Hashable
    """Jobs of one lane run one at a time: those of a partition, of a key in it, or of one record."""
    epoch: int
    received_at: float


class Backlog:
    """Jobs that wait or run.

    The broker keeps the order of a key, too, but it may deliver a record again while a handler that has lost
    it still runs.
    """

    def __init__(self) -> None:
        self._running: set[Job] = set()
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
        self._lanes[job.lane] = deque()
        self._ready.append(job)

    @property
    def next(self) -> Job | None:
        """The next job that may run."""
        return self._ready[0] if self._ready else None

    def start(self, count: int, *, in_lane: bool) -> list[Job]:
        """Starts the next job, and further ones of its lane or of other lanes."""
        jobs = [self._ready.popleft()]
        further = self._lanes[jobs[0].lane] if in_lane else self._ready
        while further and len(jobs) < count:
            jobs.append(further.popleft())
        self.waiting -= len(jobs)
        self._running.update(jobs)
        return jobs

    def finish(self, jobs: list[Job]) -> None:
        """Lets the next jobs of their lanes run."""
        lanes: dict[Hashable, None] = {}
        for job in jobs:
            self._running.remove(job)
            self.bytes -= job.size
            lanes[job.lane] = None
        for lane in lanes:
            if behind := self._lanes[lane]:
                self._ready.append(behind.popleft())
            else:
                del self._lanes[lane]

    def remove(self, is_removed: Callable[[Job], bool]) -> list[Job]:
        """Takes waiting jobs out."""
        jobs = [*self._ready, *(job for behind in self._lanes.values() for job in behind)]
        self._ready.clear()
        self._lanes = {job.lane: deque() for job in self._running}
        self.waiting = 0
        self.bytes = sum(job.size for job in self._running)
        removed = []
        for job in jobs:
            if is_removed(job):
                removed.append(job)
            else:
                self.push(job)
        return removed
