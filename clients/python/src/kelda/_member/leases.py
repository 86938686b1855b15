"""Queues: the leases that a member holds, and their settlements."""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from kelda._member.backlog import Backlog, Job, Place
from kelda._member.verdicts import RELEASE, Verdict
from kelda.v1.group_pb2 import SETTLE_ACTION_EXTEND, Settlement

# A lease is extended after a third of its time; the rest is for a slow broker or a new stream.
_EXTENSIONS_PER_LEASE = 3
# These keep a message below the broker's limits of 1 MiB and 20,000 items.
_SETTLEMENTS_MAX = 1000
_RANGES_MAX = 16


@dataclass
class _Lease:
    place: Place
    # From then on, another member may have the records.
    ends_at: float
    # Infinity while an extension waits for its confirm.
    extend_at: float
    asked_at: float = 0.0
    # Records that wait or run.
    offsets: set[int] = field(default_factory=set)
    # Those of them that are no longer extended.
    overdue: set[int] = field(default_factory=set)


class Leases:
    """Keeps leases alive while their records wait or run."""

    def __init__(self, backlog: Backlog) -> None:
        self.lease_ms = 0
        self.settlements: deque[Settlement] = deque()
        self._backlog = backlog
        self._held: dict[int, _Lease] = {}
        self._last: tuple[int, Verdict] | None = None

    def admit(self, job: Job, lease_left_ms: int, now: float) -> bool:
        """Notes the lease of a record. Returns False for a record that it holds already."""
        lease = self._held.get(job.lease_id)
        if lease is None:
            left = lease_left_ms / 1000
            lease = self._held[job.lease_id] = _Lease(
                job.place, now + left, now + left / _EXTENSIONS_PER_LEASE
            )
        is_new = job.offset not in lease.offsets
        lease.offsets.add(job.offset)
        return is_new

    def ended(self, now: float) -> set[int]:
        """Returns the leases that may have ended."""
        return {lease_id for lease_id, lease in self._held.items() if lease.ends_at <= now}

    def release(self, is_released: Callable[[Job], bool], verdict: Verdict = RELEASE) -> None:
        """Gives waiting records back."""
        if self._backlog.waiting:
            for job in self._backlog.remove(is_released):
                self.settle(job, verdict)

    def abandon(self, job: Job) -> None:
        """Lets the lease of a running record run out."""
        if lease := self._held.get(job.lease_id):
            lease.overdue.add(job.offset)

    def extend(self, now: float) -> float:
        """Asks for the extensions that are due. Returns when the next is due, or a lease ends."""
        wake_at = math.inf
        for lease_id, lease in self._held.items():
            if lease.extend_at <= now:
                lease.extend_at, lease.asked_at = math.inf, now
                for offset in sorted(lease.offsets - lease.overdue):
                    self._push(
                        lease.place, lease_id, offset, Verdict(SETTLE_ACTION_EXTEND, "", self.lease_ms)
                    )
            wake_at = min(wake_at, lease.extend_at, lease.ends_at if lease.ends_at > now else math.inf)
        return wake_at

    def settle(self, job: Job, verdict: Verdict) -> None:
        """Queues the last word on a record."""
        if self.forget(job):
            self._push(job.place, job.lease_id, job.offset, verdict)

    def forget(self, job: Job) -> bool:
        """Extends a record no more. Returns whether it was held."""
        lease = self._held.get(job.lease_id)
        # It is gone if the session was lost.
        if lease is None or job.offset not in lease.offsets:
            return False
        lease.offsets.remove(job.offset)
        if not lease.offsets:
            del self._held[job.lease_id]
        return True

    def take(self) -> list[Settlement]:
        """Returns the settlements for one message."""
        return [self.settlements.popleft() for _ in range(min(len(self.settlements), _SETTLEMENTS_MAX))]

    def confirm(self, settlement: Settlement, now: float, *, is_refused: bool) -> None:
        """Takes the broker's answer to a settlement."""
        lease = self._held.get(settlement.lease_id)
        if settlement.action != SETTLE_ACTION_EXTEND or lease is None:
            return
        length = settlement.duration_ms / 1000
        # A late answer proves nothing: the broker does not refuse records that another member has settled.
        if is_refused or now >= lease.ends_at:
            lease.ends_at = now
        elif lease.extend_at == math.inf:
            lease.ends_at = lease.asked_at + length
        # Also after a refusal, which may concern only some of the records.
        lease.extend_at = lease.asked_at + length / _EXTENSIONS_PER_LEASE

    def _push(self, place: Place, lease_id: int, offset: int, verdict: Verdict) -> None:
        last = self.settlements[-1] if self.settlements else None
        if last is None or self._last != (lease_id, verdict) or len(last.ranges) >= _RANGES_MAX:
            last = Settlement(topic=place[0], partition=place[1], lease_id=lease_id, **verdict._asdict())
            self._last = (lease_id, verdict)
            self.settlements.append(last)
        if last.ranges and last.ranges[-1].end_offset == offset:
            last.ranges[-1].end_offset += 1
        else:
            last.ranges.add(start_offset=offset, end_offset=offset + 1)
