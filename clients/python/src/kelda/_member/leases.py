"""Queues: the leases that a member holds, and their settlements."""

import math
from collections import deque
from dataclasses import dataclass, field

from kelda._member.backlog import Backlog, Job, Place
from kelda.v1.group_pb2 import SETTLE_ACTION_EXTEND, SETTLE_ACTION_RELEASE, SettleAction, Settlement

# A lease is extended after a third of its time; the rest is for a slow broker or a new stream.
_EXTENSIONS_PER_LEASE = 3
# The broker keeps no more of a detail.
_DETAIL_BYTES_MAX = 256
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


class Leases:
    """Keeps leases alive while their records wait or run."""

    def __init__(self, backlog: Backlog) -> None:
        self.lease_ms = 0
        self.settlements: deque[Settlement] = deque()
        self._backlog = backlog
        self._held: dict[int, _Lease] = {}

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

    def release(self, now: float) -> None:
        """Returns the waiting records whose lease may have ended by then."""
        if not self._backlog.waiting:
            return
        if ended := {lease_id for lease_id, lease in self._held.items() if lease.ends_at <= now}:
            for job in self._backlog.remove(lambda job: job.lease_id in ended):
                self.settle(job, SETTLE_ACTION_RELEASE)

    def extend(self, now: float) -> None:
        """Asks for the extensions that are due."""
        for lease_id, lease in self._held.items():
            if lease.extend_at <= now:
                lease.extend_at, lease.asked_at = math.inf, now
                for offset in sorted(lease.offsets):
                    self._push(lease.place, lease_id, offset, SETTLE_ACTION_EXTEND, "")

    def wake_at(self) -> float:
        """Returns when the next extension is due."""
        return min((lease.extend_at for lease in self._held.values()), default=math.inf)

    def settle(self, job: Job, action: SettleAction.ValueType, detail: str = "") -> None:
        """Queues the last word on a record."""
        lease = self._held.get(job.lease_id)
        # It is gone if the session was lost.
        if lease is None or job.offset not in lease.offsets:
            return
        lease.offsets.remove(job.offset)
        if not lease.offsets:
            del self._held[job.lease_id]
        kept = detail.encode(errors="replace")[:_DETAIL_BYTES_MAX].decode(errors="ignore")
        self._push(job.place, job.lease_id, job.offset, action, kept)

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

    def _push(
        self, place: Place, lease_id: int, offset: int, action: SettleAction.ValueType, detail: str
    ) -> None:
        last = self.settlements[-1] if self.settlements else None
        is_same = last is not None and (last.lease_id, last.action, last.detail) == (lease_id, action, detail)
        if last is None or not is_same or len(last.ranges) >= _RANGES_MAX:
            last = Settlement(
                topic=place[0], partition=place[1], lease_id=lease_id, action=action, detail=detail
            )
            if action == SETTLE_ACTION_EXTEND:
                last.duration_ms = self.lease_ms
            self.settlements.append(last)
        if last.ranges and last.ranges[-1].end_offset == offset:
            last.ranges[-1].end_offset += 1
        else:
            last.ranges.add(start_offset=offset, end_offset=offset + 1)
