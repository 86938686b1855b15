"""The protocol of a member: events go in, and messages come out. It does no I/O but logging."""

import math
from collections import defaultdict, deque
from collections.abc import Hashable

from kelda._log import Warnings, logger
from kelda._member.backlog import Job
from kelda._member.credit import Credits
from kelda._member.work import Settings, Work
from kelda._record import to_record
from kelda.errors import KeldaError
from kelda.errors._base import protocol_error
from kelda.v1 import group_pb2
from kelda.v1.record_pb2 import RedeliveryCause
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
# On a long link, the credit would otherwise wait for confirms, which come behind the records.
_FAR_UNCONFIRMED_MAX = 64
# Seconds before the repeat of a commit that the broker could not check, and for all repeats after a stop.
_REPEAT_PAUSE = 0.5
_REPEATS_TIMEOUT = 10.0
_OVERRIDES_MAX = 256
_CAUSES = {it: name.removeprefix("REDELIVERY_CAUSE_").lower() for name, it in RedeliveryCause.items() if it}


class Session:
    """All that a member knows, across its streams."""

    def __init__(self, hello: SubscribeHello, settings: Settings) -> None:
        self.hello = hello
        self.seen_topics: set[str] = set()
        self._is_log = hello.mode == group_pb2.GROUP_MODE_LOG
        self.work = Work(hello.group, settings, is_log=self._is_log)
        self._credits = Credits(settings.buffer_bytes)
        self._gaps, self._refusals = Warnings(100), Warnings()
        self._throttles: dict[tuple[int, int], Warnings] = defaultdict(lambda: Warnings(1))
        self._overrides: set[tuple[str, str, str]] = set()
        self._unconfirmed: deque[SubscribeRequest] = deque()
        # When those of them went out that were sent on this stream.
        self._sent_at: deque[float] = deque()
        self._now = 0.0
        self._correlation_id = 0
        self._repeat_until = math.inf

    @property
    def is_finished(self) -> bool:
        """Whether it has stopped, and the broker has confirmed the verdicts of all jobs."""
        work = self.work
        if not work.is_stopped or work.running or work.results or work.callbacks.told:
            return False
        return not (self._has_verdicts() or self._unconfirmed or work.partitions.unchecked)

    def take(self, message: SubscribeResponse, now: float) -> None:
        """Takes a message of the broker."""
        match message.WhichOneof("event"):
            case "welcome":
                self._welcome(message.welcome)
            case "records":
                self._records(message.records, now)
            case "assign" if self._is_log:
                self.work.partitions.assign(message.assign.partitions)
                self.work.signal_revoked()
            case "revoke":
                self.work.partitions.revoke(message.revoke.partitions)
                self.work.signal_revoked()
            case "confirm":
                self._confirm(message.confirm, now)
            case "gap":
                gap = message.gap
                self.work.partitions.skip(gap)
                text = "consumer group %s has a gap: %s/%d goes on at offset %d, not %d: records were deleted"
                self._gaps.log(
                    text, self.hello.group, gap.topic, gap.partition, gap.to_offset, gap.from_offset
                )
            case "throttled":
                throttle = message.throttled
                text = "consumer group %s is stalled: %s" if throttle.stall else "consumer group %s: %s"
                self._throttles[throttle.reason, throttle.stall].log(text, self.hello.group, throttle.message)

    def tick(self, now: float) -> float:
        """Extends leases, repeats commits, and releases records that will not start.

        Call it before `Work.start`. Returns when it has more to do.
        """
        self._now = now
        if self.work.is_stopped and not (self.work.running or self.work.results):
            # The member is about to leave, which releases all records. Before that, they could come back.
            self._repeat_until = min(self._repeat_until, now + _REPEATS_TIMEOUT)
            return self.work.partitions.repeat(now, self._repeat_until)
        return self.work.partitions.repeat(now, math.inf) if self._is_log else self.work.tick(now)

    def message(self) -> SubscribeRequest | None:
        """Returns the next message for the stream."""
        if len(self._sent_at) == len(self._unconfirmed) and self._has_verdicts():
            if len(self._unconfirmed) >= (
                _FAR_UNCONFIRMED_MAX if self.work.pace.is_far else _UNCONFIRMED_MAX
            ):
                # A partition is given up only after its commit. Credit passes commits, which replace each
                # other, but not settlements, which would pile up.
                return self._credit() if self._is_log else None
            if self._gathers_acks():
                return None
            self._unconfirmed.append(self._seal())
        if (sent := len(self._sent_at)) < len(self._unconfirmed):
            self._sent_at.append(self._now)
            return self._unconfirmed[sent]
        if revoked := self.work.partitions.take_revoked(self.work.keeps):
            return SubscribeRequest(revoke_done=SubscribeRevokeDone(partitions=revoked))
        return self._credit()

    def _gathers_acks(self) -> bool:
        """Whether acks wait for the next confirm or credit, because more will follow.

        Otherwise quick handlers would use up the unconfirmed messages, and the credit would wait behind them.
        """
        work = self.work
        return (
            bool(self._unconfirmed and work.backlog.waiting)
            and self.hello.mode == group_pb2.GROUP_MODE_QUEUE
            and all(it.action == group_pb2.SETTLE_ACTION_ACK for it in work.leases.settlements)
            and self._credits.due(work.backlog, *work.room()) is None
        )

    def _credit(self) -> SubscribeRequest | None:
        if (credit := self._credits.due(self.work.backlog, *self.work.room())) is None:
            return None
        self._credits.grant(credit)
        return SubscribeRequest(credit=credit)

    def _has_verdicts(self) -> bool:
        return bool(self.work.partitions.uncommitted or self.work.leases.settlements)

    def _seal(self) -> SubscribeRequest:
        self._correlation_id += 1
        if self._is_log:
            commit = SubscribeCommit(
                correlation_id=self._correlation_id, offsets=self.work.partitions.take_commits()
            )
            return SubscribeRequest(commit=commit)
        settle = SubscribeSettle(correlation_id=self._correlation_id, settlements=self.work.leases.take())
        return SubscribeRequest(settle=settle)

    def _welcome(self, welcome: SubscribeWelcome) -> None:
        if self.hello.resume_token and not welcome.resumed:
            text = "a session in consumer group %s has ended: records in progress are delivered again"
            logger.warning(text, self.hello.group)
            self.work.lose()
            self._unconfirmed.clear()
            self.hello.last_lease_id = 0
        self.work.partitions.rewind()
        self.work.needs_rewind = False
        self.work.leases.lease_ms = welcome.config.lease_ms
        self._credits.reset()
        self._sent_at.clear()
        self.work.pace.round_trip = math.inf
        self.hello.resume_token = welcome.resume_token
        for override in welcome.overrides:
            self._tell(override)

    def _tell(self, override: group_pb2.SettingOverride) -> None:
        values = (override.setting, override.declared or "(none)", override.requested or "(none)")
        if values in self._overrides:
            return
        if len(self._overrides) >= _OVERRIDES_MAX:
            self._overrides.clear()
        self._overrides.add(values)
        text = "consumer group %s has declared %s = %s, which holds; this member asked for %s"
        # A filter may have line breaks.
        logger.warning(text, self.hello.group, *(it.replace("\r", " ").replace("\n", " ") for it in values))

    def _records(self, message: group_pb2.GroupRecords, now: float) -> None:
        self._credits.spend(message.credit, now)
        self.seen_topics.add(message.topic)
        self.hello.last_lease_id = max(self.hello.last_lease_id, message.lease_id)
        place = (message.topic, message.partition)
        is_by_key = self.hello.mode == group_pb2.GROUP_MODE_QUEUE_BY_KEY
        for consumed in message.records:
            record = to_record(consumed.record, *place, consumed.offset, attempt=consumed.delivery_count or 1)
            record.epoch, record.last_cause = message.epoch, _CAUSES.get(consumed.last_cause)
            lane: Hashable = place if self._is_log else (place, record.offset)
            if is_by_key and record.key is not None:
                lane = (place, record.key)
            job = Job(
                record, place, record.offset, consumed.ByteSize(), message.lease_id, lane, record.epoch, now
            )
            if self._is_log:
                is_new = self.work.partitions.admit(job)
            else:
                is_new = self.work.leases.admit(job, message.lease_left_ms, now)
            if is_new:
                self.work.backlog.push(job)

    def _confirm(self, confirm: SubscribeConfirm, now: float) -> None:
        if not self._sent_at:
            raise protocol_error("a confirm answers nothing")
        request = self._unconfirmed.popleft()
        if confirm.correlation_id != (request.commit if self._is_log else request.settle).correlation_id:
            raise protocol_error("a confirm is out of order")
        self.work.pace.round_trip = min(self.work.pace.round_trip, now - self._sent_at.popleft())
        refused = list(confirm.outcome.refused_indexes)
        for index, settlement in enumerate(request.settle.settlements):
            self.work.leases.confirm(settlement, now, is_refused=index in refused)
        repeats: dict[int, float] = {}
        if confirm.outcome.HasField("error"):
            error = KeldaError.from_status(confirm.outcome.error)
            self._refusals.log("consumer group %s may deliver records again: %s", self.hello.group, error)
            # The error is that of the first. The repeat tells that of the next.
            unchecked = refused if error.retryable else refused[1:]
            repeats = dict.fromkeys(unchecked, now + max(error.retry_after or 0, _REPEAT_PAUSE))
        for index, offset in enumerate(request.commit.offsets):
            self.work.partitions.confirm(offset, repeats.get(index))
