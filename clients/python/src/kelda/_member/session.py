"""The bookkeeping of a member: events and verdicts go in, jobs and messages come out.

It does no I/O but logging, and reads no clock. `Partitions` decides about records in LOG mode and `Leases`
in a queue; the other of the two stays empty.
"""

import math
from collections import deque
from collections.abc import Hashable

from kelda._member.backlog import Backlog, Job
from kelda._member.credit import Credits
from kelda._member.leases import Leases
from kelda._member.partitions import Partitions
from kelda._record import to_record
from kelda._resource import logger
from kelda.errors import KeldaError
from kelda.errors._base import protocol_error
from kelda.v1 import group_pb2
from kelda.v1.subscribe_pb2 import (
    SubscribeCommit,
    SubscribeConfirm,
    SubscribeHello,
    SubscribeRequest,
    SubscribeResponse,
    SubscribeRevokeDone,
    SubscribeSettle,
    SubscribeWelcome,
)

# Most commits and settles under way. Further verdicts gather meanwhile, and go in one message.
_UNCONFIRMED_MAX = 4
# Seconds before the repeat of a commit that the broker could not check, and for all repeats after a stop.
_REPEAT_PAUSE = 0.5
_REPEATS_TIMEOUT = 10.0


class RejectError(Exception):
    """A handler raises this to make a dead letter of its record at once. The dead letter keeps its text."""


class Session:
    """All that a member knows, across its streams."""

    def __init__(self, hello: SubscribeHello, concurrency: int, prefetch: int, buffer_bytes: int) -> None:
        self.hello = hello
        self.failure: BaseException | None = None
        self._is_log = hello.mode == group_pb2.GROUP_MODE_LOG
        self._concurrency = concurrency
        self._backlog = Backlog()
        self._partitions = Partitions(self._backlog)
        self._leases = Leases(self._backlog)
        self._credits = Credits(concurrency, prefetch, buffer_bytes)
        self._unconfirmed: deque[SubscribeRequest] = deque()
        # How many of them were sent on this stream.
        self._sent = 0
        self._correlation_id = 0
        self._is_stopped = False
        self._repeat_until = math.inf

    @property
    def running(self) -> set[Job]:
        """The jobs that handlers have."""
        return self._backlog.running

    @property
    def is_finished(self) -> bool:
        """Whether it has stopped, and the broker has confirmed the verdicts of all jobs."""
        is_busy = self.running or self._has_verdicts() or self._unconfirmed or self._partitions.unchecked
        return self._is_stopped and not is_busy

    def stop(self) -> None:
        """Starts no more jobs."""
        self._is_stopped = True

    def take(self, message: SubscribeResponse, now: float) -> None:
        """Takes a message of the broker."""
        match message.WhichOneof("event"):
            case "welcome":
                self._welcome(message.welcome)
            case "records":
                self._records(message.records, now)
            case "assign" if self._is_log:
                self._partitions.assign(message.assign.partitions)
            case "revoke":
                self._partitions.revoke(message.revoke.partitions)
            case "confirm":
                self._confirm(message.confirm, now)
            case "gap":
                gap = message.gap
                self._partitions.skip(gap)
                text = "partition %d of %s goes on at offset %d instead of %d: records were deleted"
                logger.warning(text, gap.partition, gap.topic, gap.to_offset, gap.from_offset)
            case "throttled":
                logger.info("consumer group %s: %s", self.hello.group, message.throttled.message)

    def tick(self, now: float) -> float:
        """Extends leases, repeats commits, and releases records that will not start. Call it before `start`.

        Returns when it has more to do.
        """
        if self._is_stopped and not self.running:
            # The member is about to leave, which releases all records. Before that, they could come back.
            self._repeat_until = min(self._repeat_until, now + _REPEATS_TIMEOUT)
            return self._partitions.repeat(now, self._repeat_until)
        self._leases.release(math.inf if self._is_stopped else now)
        self._leases.extend(now)
        return min(self._leases.wake_at(), self._partitions.repeat(now, math.inf))

    def start(self) -> Job | None:
        """Returns the next job that may run now."""
        if self._is_stopped or len(self.running) >= self._concurrency:
            return None
        job = self._backlog.start()
        if job is not None:
            self._partitions.start(job)
        return job

    def finish(self, job: Job, error: BaseException | None) -> None:
        """Takes the verdict of a job: the error of its handler, if it raised one."""
        self._backlog.finish(job)
        if self._is_log:
            self._partitions.finish(job, is_done=error is None)
            if error is not None:
                self.stop()
                self.failure = self.failure or error
        elif error is None:
            self._leases.settle(job, group_pb2.SETTLE_ACTION_ACK)
        elif isinstance(error, RejectError):
            self._leases.settle(job, group_pb2.SETTLE_ACTION_REJECT, _text(error))
        else:
            logger.warning("the handler failed at offset %d of %s/%d", job.offset, *job.place, exc_info=error)
            self._leases.settle(job, group_pb2.SETTLE_ACTION_NACK, f"{type(error).__name__}: {_text(error)}")

    def message(self) -> SubscribeRequest | None:
        """Returns the next message for the stream."""
        if self._sent == len(self._unconfirmed) and self._has_verdicts():
            if len(self._unconfirmed) >= _UNCONFIRMED_MAX:
                # A partition is given up only after its commit. Credit passes commits, which replace each
                # other, but not settlements, which would pile up.
                return self._credit() if self._is_log else None
            self._unconfirmed.append(self._seal())
        if self._sent < len(self._unconfirmed):
            self._sent += 1
            return self._unconfirmed[self._sent - 1]
        if revoked := self._partitions.take_revoked():
            return SubscribeRequest(revoke_done=SubscribeRevokeDone(partitions=revoked))
        return self._credit()

    def _credit(self) -> SubscribeRequest | None:
        credit = None if self._is_stopped else self._credits.grant(self._backlog)
        return None if credit is None else SubscribeRequest(credit=credit)

    def _has_verdicts(self) -> bool:
        return bool(self._partitions.uncommitted or self._leases.settlements)

    def _seal(self) -> SubscribeRequest:
        self._correlation_id += 1
        if self._is_log:
            commit = SubscribeCommit(
                correlation_id=self._correlation_id, offsets=self._partitions.take_commits()
            )
            return SubscribeRequest(commit=commit)
        settle = SubscribeSettle(correlation_id=self._correlation_id, settlements=self._leases.take())
        return SubscribeRequest(settle=settle)

    def _welcome(self, welcome: SubscribeWelcome) -> None:
        if self.hello.resume_token and not welcome.resumed:
            text = "a session in consumer group %s has ended: records in progress are delivered again"
            logger.warning(text, self.hello.group)
            self._backlog.remove(lambda _: True)
            self._partitions = Partitions(self._backlog)
            self._leases = Leases(self._backlog)
            self._unconfirmed.clear()
            self.hello.last_lease_id = 0
        self._partitions.rewind()
        self._leases.lease_ms = welcome.config.lease_ms
        self._credits.reset()
        self._sent = 0
        self.hello.resume_token = welcome.resume_token
        # An operator may change them while this member runs.
        self.hello.ClearField("topics")

    def _records(self, message: group_pb2.GroupRecords, now: float) -> None:
        self._credits.spend(message.credit)
        self.hello.last_lease_id = max(self.hello.last_lease_id, message.lease_id)
        place = (message.topic, message.partition)
        is_by_key = self.hello.mode == group_pb2.GROUP_MODE_QUEUE_BY_KEY
        for consumed in message.records:
            record = to_record(consumed.record, *place, consumed.offset, attempt=consumed.delivery_count or 1)
            lane: Hashable = place if self._is_log else None
            if is_by_key and record.key is not None:
                lane = (place, record.key)
            job = Job(record, place, record.offset, consumed.ByteSize(), message.lease_id, lane)
            if self._is_log:
                is_new = self._partitions.admit(job, message.epoch)
            else:
                is_new = self._leases.admit(job, message.lease_left_ms, now)
            if is_new:
                self._backlog.push(job)

    def _confirm(self, confirm: SubscribeConfirm, now: float) -> None:
        if not self._sent:
            raise protocol_error("a confirm answers nothing")
        request = self._unconfirmed.popleft()
        if confirm.correlation_id != (request.commit if self._is_log else request.settle).correlation_id:
            raise protocol_error("a confirm is out of order")
        self._sent -= 1
        refused = list(confirm.outcome.refused_indexes)
        for index, settlement in enumerate(request.settle.settlements):
            self._leases.confirm(settlement, now, is_refused=index in refused)
        repeats: dict[int, float] = {}
        if confirm.outcome.HasField("error"):
            error = KeldaError.from_status(confirm.outcome.error)
            logger.warning("consumer group %s may deliver records again: %s", self.hello.group, error)
            # The error is that of the first. The repeat tells that of the next.
            unchecked = refused if error.retryable else refused[1:]
            repeats = dict.fromkeys(unchecked, now + max(error.retry_after or 0, _REPEAT_PAUSE))
        for index, offset in enumerate(request.commit.offsets):
            self._partitions.confirm(offset, repeats.get(index))


def _text(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        # Otherwise its record would never be settled.
        return ""
