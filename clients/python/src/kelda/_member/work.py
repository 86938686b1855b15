"""Decides which records run, when their handlers should stop, and what their outcomes mean.

It does no I/O but logging. `Partitions` has the records in LOG mode and `Leases` in a queue; the other of
the two stays empty.
"""

import math
from dataclasses import dataclass

from grpc import StatusCode

from kelda._log import Warnings
from kelda._member.backlog import Backlog, Place
from kelda._member.call import Call
from kelda._member.callbacks import Callbacks
from kelda._member.handler import NackError, RejectError
from kelda._member.leases import Leases
from kelda._member.pace import Pace
from kelda._member.partitions import Partitions
from kelda._member.program import UnfitHandlerError
from kelda._member.results import Results
from kelda._member.verdicts import ACK, RELEASE, judge
from kelda._tracing import is_too_large
from kelda.errors import AlreadySettledError, KeldaError

EXTENSION_LIMIT = 3600.0
# For a record whose earlier delivery still hangs here. Without a delay, it could come back in a busy loop.
_RELEASE_LATER = RELEASE._replace(duration_ms=1000)
# The input is no longer this member's. That lasts, so the later records of its partition are refused too.
_LOST = ("LEASE_LOST", "STALE_EPOCH", "SESSION_ENDED", "MEMBER_FENCED", "UNKNOWN_GROUP")
# No record is to blame for these.
_FATAL = (StatusCode.PERMISSION_DENIED, StatusCode.UNAUTHENTICATED, StatusCode.UNIMPLEMENTED)


@dataclass(frozen=True)
class Settings:
    """See `Client.member`. Without a prefetch, it follows the speed of the handlers."""

    concurrency: int
    prefetch: int | None
    buffer_bytes: int
    batch_records: int = 1
    extension_limit: float = EXTENSION_LIMIT
    has_callbacks: bool = False


class Work:
    """The records and the running calls of a member."""

    def __init__(self, group: str, settings: Settings, *, is_log: bool) -> None:
        self.backlog = Backlog()
        self.partitions = Partitions(self.backlog)
        self.leases = Leases(self.backlog)
        self.callbacks = Callbacks()
        self.results = Results()
        # Oldest first.
        self.running: dict[Call, None] = {}
        self.failure: BaseException | None = None
        self.is_stopped = False
        # A handler has given up a record that only a new stream brings again.
        self.needs_rewind = False
        self._group = group
        self._settings = settings
        self._is_log = is_log
        self.pace = Pace(settings.concurrency)
        self._overdue: set[Call] = set()
        self._failures, self._hangs = Warnings(), Warnings()

    def room(self) -> tuple[int, int]:
        """Returns how many records idle handlers could take, and how many more may wait."""
        settings = self._settings
        if self.is_stopped or len(self._overdue) >= settings.concurrency or self.results.is_full:
            return 0, 0
        idle = (settings.concurrency - len(self.running)) * settings.batch_records
        return idle, self.pace.prefetch if settings.prefetch is None else settings.prefetch

    def stop(self) -> None:
        """Starts no more handlers, and asks the running ones to stop."""
        self.is_stopped = True
        self.signal()

    def signal(self) -> None:
        """Asks all handlers to stop."""
        for call in self.running:
            call.signal()

    def signal_revoked(self) -> None:
        """Asks the handlers of revoked and lost partitions to stop."""
        epochs = self.partitions.epochs()
        for call in self.running:
            if call.jobs and epochs.get(call.jobs[0].place) != call.jobs[0].epoch:
                call.signal()

    def lose(self) -> None:
        """Forgets the partitions and leases of a session. Its running handlers keep their lanes."""
        self.backlog.remove(lambda _: True)
        self.partitions, self.leases = Partitions(self.backlog), Leases(self.backlog)
        self.signal()

    def tick(self, now: float) -> float:
        """Queues: extends leases, and releases records that will not start. Returns when to call it again."""
        if ended := self.leases.ended(now):
            self.leases.release(lambda job: job.lease_id in ended)
            for call in self.running:
                if any(job.lease_id in ended for job in call.jobs):
                    call.signal()
        return min(self._limit_extensions(now), self._release_stuck(now), self.leases.extend(now))

    def start(self, now: float) -> Call | None:
        """Returns the next call to make. No handler starts while a callback runs."""
        settings, call = self._settings, None
        if self.callbacks.is_running or (self.needs_rewind and not self.is_stopped):
            return None
        if settings.has_callbacks:
            call = self.callbacks.start(self.partitions, self.running, is_stopped=self.is_stopped)
        if call is None:
            if self.is_stopped or self._is_busy() or self.backlog.next is None:
                return None
            call = Call(self.backlog.start(settings.batch_records, in_lane=self._is_log), now)
            self.partitions.start(call.jobs[-1])
        self.running[call] = None
        return call

    def finish(self, call: Call, error: BaseException | None, now: float) -> None:
        """Takes the outcome of a call: its error, if it raised one."""
        del self.running[call]
        self._overdue.discard(call)
        self.backlog.finish(call.jobs)
        if isinstance(error, UnfitHandlerError):
            call.is_cancelled = True
            self._fail(error)
        if not call.jobs:
            self.callbacks.finish(call)
            if error is not None and not call.is_cancelled:
                self._fail(error)
        elif error is None and call.outputs is not None:
            self._hold(call, now)
        elif self._is_log:
            self._commit(call, error)
        else:
            self._settle(call, error, now)

    def keeps(self, place: Place) -> bool:
        """Whether a revoked partition still waits for its callback or a transaction."""
        return place in self.callbacks.told or self.results.holds(place)

    def transacted(self) -> None:
        """Notes that the input of the last transaction is settled."""
        self.results.grow()
        for _ in range(self.results.sent):
            for job in self.results.pop().jobs:
                self.partitions.transacted(job)
                self.leases.forget(job)

    def refused(self, error: KeldaError, *, may_pass: bool) -> bool:
        """Takes the error of the last transaction. Returns whether the next one should come after a pause."""
        if may_pass and not self.is_stopped:
            self._failures.log("outputs of consumer group %s wait for their commit: %s", self._group, error)
            return True
        if error.retryable or error.code in _FATAL:
            self._fail(error)
            self.abandon_results()
        elif self.results.sent > 1:
            self.results.halve()
        elif isinstance(error, AlreadySettledError):
            self.transacted()
        elif not (is_too_large(error) and self.results.untrace()):
            self._refuse(self.results.pop(), error)
        return False

    def abandon_results(self) -> None:
        """Drops all outputs, also those that are still to come."""
        self.results.has_failed = True
        while self.results:
            for job in self.results.pop().jobs:
                self.leases.settle(job, RELEASE)

    def _is_busy(self) -> bool:
        return len(self.running) >= self._settings.concurrency or self.results.is_full

    def _hold(self, call: Call, now: float) -> None:
        self.partitions.finish(call.jobs[-1], is_done=False)
        self.pace.note(now - call.started_at, len(call.jobs))
        self.results.push(call)
        if self.results.has_failed:
            self.abandon_results()

    def _refuse(self, call: Call, error: KeldaError) -> None:
        text = "outputs of consumer group %s were refused at offset %d of %s/%d: %s"
        self._failures.log(text, self._group, call.jobs[0].offset, *call.jobs[0].place, error)
        is_lost = error.reason in _LOST
        for job in call.jobs:
            self.leases.settle(job, RELEASE if is_lost else judge(call, error))
        if self._is_log and not is_lost:
            self._fail(error)
            self.abandon_results()

    def _commit(self, call: Call, error: BaseException | None) -> None:
        self.partitions.finish(call.jobs[-1], is_done=error is None)
        if error is None:
            return
        if call.is_cancelled or call.has_obeyed:
            self.needs_rewind |= self.partitions.give_back(call.jobs[0]) and not self.is_stopped
            self._log(call, error)
        else:
            self._fail(error)

    def _settle(self, call: Call, error: BaseException | None, now: float) -> None:
        if error is None:
            self.pace.note(now - call.started_at, len(call.jobs))
        else:
            self.pace.fail()
            self._log(call, error)
        verdict = ACK if error is None else judge(call, error)
        for job in call.jobs:
            self.leases.settle(job, verdict)

    def _fail(self, error: BaseException) -> None:
        self.stop()
        self.failure = self.failure or error

    def _log(self, call: Call, error: BaseException) -> None:
        if call.is_cancelled or isinstance(error, NackError | RejectError):
            return
        place = (self._group, call.jobs[0].offset, *call.jobs[0].place)
        if call.has_obeyed:
            text = "a handler of consumer group %s has stopped at offset %d of %s/%d: %r"
            self._failures.log(text, *place, error)
        else:
            text = "a handler of consumer group %s has failed at offset %d of %s/%d"
            self._failures.log(text, *place, error=error)

    def _limit_extensions(self, now: float) -> float:
        limit = self._settings.extension_limit
        for call in self.running:
            if call.is_overdue:
                continue
            if now < call.started_at + limit:
                return call.started_at + limit
            call.is_overdue = True
            call.signal()
            self._overdue.add(call)
            for job in call.jobs:
                self.leases.abandon(job)
            text = "a handler of consumer group %s has run for %g s at offset %d of %s/%d: its lease runs out"
            self._hangs.log(text, self._group, limit, call.jobs[0].offset, *call.jobs[0].place)
        # For a handler that starts after this tick.
        return now + limit if self.backlog.waiting else math.inf

    def _release_stuck(self, now: float) -> float:
        concurrency = self._settings.concurrency
        if self.is_stopped or len(self._overdue) >= concurrency:
            self.leases.release(lambda _: True)
        elif self._overdue:
            lanes = {job.lane for call in self._overdue for job in call.jobs}
            self.leases.release(lambda job: job.lane in lanes, _RELEASE_LATER)
        if self._settings.prefetch is not None or (oldest := self.backlog.next) is None:
            return math.inf
        # Credit from before a stall still brings records.
        due_at = now if self.pace.is_stalled else oldest.received_at + self.pace.wait_max
        if now < due_at or not self._is_busy():
            return due_at
        self.pace.stall()
        self.leases.release(lambda _: True)
        return math.inf
