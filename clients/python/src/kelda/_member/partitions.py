"""LOG mode: the partitions that a member owns, their commits, and giving them up."""

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import islice

from kelda._member.backlog import Backlog, Job, Place
from kelda.v1.group_pb2 import GroupGap, GroupOffset
from kelda.v1.subscribe_pb2 import AssignedPartition

# So many partitions keep a message below the broker's limit, also with the longest names.
_ENTRIES_MAX = 1000


@dataclass
class _Owned:
    """A partition in one epoch."""

    epoch: int
    topic_id: int
    # The offsets after the records that have come, that handlers have had, and that are done or deleted.
    received: int = 0
    started: int = 0
    done: int = 0
    # The offset after the records that transactions have committed.
    transacted: int = 0
    # The highest commit that the broker has taken, or refused for good.
    answered: int = 0
    # The newest gap, from the `received` of its time on.
    gap: range = range(0)
    is_running: bool = False
    is_revoked: bool = False

    @property
    def is_idle(self) -> bool:
        return not self.is_running and self.answered == self.done


class Partitions:
    """The assignment of a member."""

    def __init__(self, backlog: Backlog) -> None:
        self._backlog = backlog
        self._owned: dict[Place, _Owned] = {}
        # Those whose commit is still to be sent, oldest first.
        self.uncommitted: dict[Place, None] = {}
        # Those whose commit the broker could not check, with the time of its repeat.
        self.unchecked: dict[Place, float] = {}
        self._revoking: set[Place] = set()
        # `epochs` may have changed since the callbacks last reset this.
        self.has_changed = True

    def epochs(self) -> dict[Place, int]:
        """Returns the partitions that the member may go on with."""
        return {place: owned.epoch for place, owned in self._owned.items() if not owned.is_revoked}

    def rewind(self) -> None:
        """A new stream repeats the assignment, the revokes, and the records from the committed offsets on."""
        self._backlog.remove(lambda job: job.place in self._owned)
        self._revoking.clear()
        for owned in self._owned.values():
            owned.received = owned.started

    def assign(self, partitions: Iterable[AssignedPartition]) -> None:
        """Takes the whole assignment. A partition that is missing, or has another epoch, is lost."""
        lost, self._owned = self._owned, {}
        self.has_changed = True
        for assigned in partitions:
            place = (assigned.topic, assigned.partition)
            old = lost.get(place)
            is_kept = old is not None and (old.epoch, old.topic_id) == (assigned.epoch, assigned.topic_id)
            self._owned[place] = lost.pop(place) if is_kept else _Owned(assigned.epoch, assigned.topic_id)
        self._backlog.remove(lambda job: job.place in lost)
        self.uncommitted = {place: None for place in self.uncommitted if place not in lost}
        self.unchecked = {place: at for place, at in self.unchecked.items() if place not in lost}
        self._revoking.difference_update(lost)

    def revoke(self, partitions: Iterable[AssignedPartition]) -> None:
        """Drops the waiting records of partitions that should move."""
        for revoked in partitions:
            if self.owns(place := (revoked.topic, revoked.partition), revoked.epoch):
                self._revoking.add(place)
                self._owned[place].is_revoked = self.has_changed = True
        self._backlog.remove(lambda job: job.place in self._revoking)

    def admit(self, job: Job) -> bool:
        """Whether the record is this member's, and no handler has had it in this epoch."""
        if not self.owns(job.place, job.epoch) or job.offset < self._owned[job.place].started:
            return False
        owned = self._owned[job.place]
        owned.received = job.offset + 1
        if owned.is_revoked:
            # The broker has not repeated the revoke on a new stream.
            owned.is_revoked, self.has_changed = False, True
        return True

    def skip(self, gap: GroupGap) -> None:
        """Commits past deleted records, or every later owner would be told of them again.

        That waits for the records before them. If these are never processed, the next owner must be told.
        """
        place = (gap.topic, gap.partition)
        if owned := self._owned.get(place):
            owned.gap = range(owned.received, gap.to_offset)
            self._pass_gap(place)

    def transacted(self, job: Job) -> None:
        """Notes that a transaction has committed a record."""
        if self.owns(job.place, job.epoch):
            self._owned[job.place].transacted = job.offset + 1
            self._pass_gap(job.place)

    def start(self, job: Job) -> None:
        """Notes that a handler has a record."""
        if owned := self._owned.get(job.place):
            owned.started, owned.is_running = job.offset + 1, True

    def finish(self, job: Job, *, is_done: bool) -> None:
        """Commits a record that is done, unless its epoch has ended meanwhile."""
        owned = self._owned.get(job.place)
        if owned is not None and owned.is_running:
            owned.is_running = False
            if is_done:
                self._commit(job.place, job.offset + 1)

    def give_back(self, job: Job) -> bool:
        """Notes that a handler has stopped at this record. Returns whether this member must read it again."""
        if not self.owns(job.place, job.epoch):
            return False
        self._owned[job.place].started = job.offset
        return job.place not in self._revoking

    def confirm(self, offset: GroupOffset, repeat_at: float | None) -> None:
        """Takes the broker's answer to a commit. With `repeat_at`, the broker could not check it."""
        if not self.owns(place := (offset.topic, offset.partition), offset.epoch):
            return
        if repeat_at is None:
            self._owned[place].answered = offset.offset
            self.unchecked.pop(place, None)
        else:
            self.unchecked[place] = repeat_at

    def repeat(self, now: float, until: float) -> float:
        """Repeats the unchecked commits that are due, and drops those due after `until`.

        Returns when the next one is due.
        """
        self.uncommitted.update({place: None for place, at in self.unchecked.items() if at <= now})
        self.unchecked = {place: at for place, at in self.unchecked.items() if now < at <= until}
        return min(self.unchecked.values(), default=math.inf)

    def take_commits(self) -> list[GroupOffset]:
        """Returns the offsets for one message."""
        offsets = []
        for place in list(islice(self.uncommitted, _ENTRIES_MAX)):
            del self.uncommitted[place]
            owned = self._owned[place]
            offsets.append(
                GroupOffset(topic=place[0], partition=place[1], offset=owned.done, epoch=owned.epoch)
            )
        return offsets

    def take_revoked(self, is_kept: Callable[[Place], bool]) -> list[AssignedPartition]:
        """Gives up the revoked partitions that have no running job, and an answer to their last commit.

        Kept ones wait, too. The broker moves a partition anyway after the timeout of its revoke.
        """
        idle = [it for it in self._revoking if self._owned[it].is_idle and not is_kept(it)][:_ENTRIES_MAX]
        self._revoking.difference_update(idle)
        owners = ((place, self._owned[place]) for place in idle)
        return [
            AssignedPartition(topic=topic, partition=partition, epoch=owned.epoch, topic_id=owned.topic_id)
            for (topic, partition), owned in owners
        ]

    def owns(self, place: Place, epoch: int) -> bool:
        """Whether the partition is this member's in that epoch."""
        return place in self._owned and self._owned[place].epoch == epoch

    def _pass_gap(self, place: Place) -> None:
        owned = self._owned[place]
        if (reached := max(owned.done, owned.transacted)) in owned.gap:
            self._commit(place, reached)

    def _commit(self, place: Place, offset: int) -> None:
        owned = self._owned[place]
        if offset in owned.gap:
            offset = owned.gap.stop
        if offset > owned.done:
            owned.done = offset
            self.uncommitted[place] = None
