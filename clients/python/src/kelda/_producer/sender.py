import asyncio
import math
import uuid
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from grpc import StatusCode

from kelda import _tracing
from kelda._log import Throttle, Wait, Warnings
from kelda._net import proxies
from kelda._net.backoff import Backoff
from kelda._net.nodes import Node
from kelda._net.silence import Default, Patience, Silence, within
from kelda._net.stream import Stream
from kelda._net.traffic import LOOK_INTERVAL
from kelda._net.transport import Transport
from kelda._net.wakeup import Wakeup
from kelda._producer.accumulator import Accumulator
from kelda._producer.appeals import Appeals
from kelda._producer.delivery import Batch
from kelda._producer.horizon import Horizon
from kelda._producer.losses import Losses
from kelda._producer.outbox import Outbox
from kelda._producer.throughput import Throughput
from kelda._resource import cancel
from kelda.batch import Compression, pack
from kelda.errors import (
    ClosedError,
    KeldaError,
    ProducerFencedError,
    SequenceOutOfOrderError,
    SessionNotOwnedError,
    TimedOutError,
    TopicReplacedError,
    UnavailableError,
    UnknownTopicError,
)
from kelda.errors._base import protocol_error
from kelda.v1.produce_service_pb2 import ProduceAck, ProduceHello, ProduceStreamRequest, ProduceStreamResponse

ProduceStream = Stream[ProduceStreamRequest, ProduceStreamResponse]

_SILENCE_MAX = 10.0
_FINISH_TIMEOUT = 1.0
# Quotas and acks renew the timeout of a batch for so long. After that and the longest timeout, the broker
# still knows the session.
_RENEWAL_MAX = 6 * 3600
# After so many refusals a batch is not late for a quota, though its repeats may use one up for ever.
_REFUSALS_MAX = 3
# A batch that so many streams could not carry alone exceeds the limit of a proxy.
_CUTS_MAX = 4
# Longest pause before a stream that no record needs yet; the next record would wait for it.
_IDLE_PAUSE = 1.0
# Seconds for the records of a producer that is still open when its program or its event loop ends.
EXIT_TIMEOUT = Default(30)
# A ProduceThrottled has no duration, and comes at least once a second.
_THROTTLED_MS = 500
_SESSION_LOST = (ProducerFencedError, SessionNotOwnedError)
# In an ack, these are about the whole producer.
_REFUSALS = (*_SESSION_LOST, TopicReplacedError, UnknownTopicError)
_PROXY_REFUSALS = (StatusCode.PERMISSION_DENIED, StatusCode.UNAUTHENTICATED)


class Sender:
    """The task behind a producer: it sends what is due, takes acks, and replaces a broken stream."""

    def __init__(
        self,
        transport: Transport,
        topic: str,
        accumulator: Accumulator,
        compression: Compression,
        delivery_timeout: float,
    ) -> None:
        self.wakeup = Wakeup()
        self.room = asyncio.Event()
        self.outbox = Outbox()
        self.topic = topic
        self.losses = Losses()
        self.is_closing = False
        self.appeals = Appeals()
        self.horizon = Horizon(transport, topic)
        self.wait = Wait(f"the producer of {topic}")
        self._throttle = Throttle(f"the producer of {topic}")
        self._warnings, self._refusals = Warnings(), Warnings(2)
        self.has_sdk = _tracing.has_sdk()
        self._transport = transport
        self._accumulator = accumulator
        self._compression = compression
        self._delivery_timeout = delivery_timeout
        self._hello = ProduceHello(
            topic=topic, session_id=uuid.uuid4().hex, without_sequences=True, with_updates=True
        )
        self._backoff = Backoff()
        self._failure: KeldaError | None = None
        self._retry_at = self._renewed_at = self._acked_at = -math.inf
        self._throughput = Throughput()
        self._slowness = Patience()
        self._window = 0

    async def open(self, node: Node, deadline: float) -> ProduceStream:
        """Makes one attempt to open a stream in the present epoch."""
        self._hello.session_epoch = self.outbox.epoch
        request, is_appeal = ProduceStreamRequest(hello=self._hello), self._accumulator.is_suspended
        if is_appeal:
            # No record is left that was meant for an earlier topic of this name.
            request.hello.ClearField("topic_id")
        stream, first = await self._transport.open(
            node, deadline, lambda metadata: node.produce.ProduceStream(metadata=metadata), request
        )
        welcome = first.welcome
        if welcome.window <= 0 or welcome.partition_count <= 0:
            stream.cancel()
            raise protocol_error("a produce stream did not begin with a welcome")
        if is_appeal and welcome.topic_id != self._hello.topic_id:
            self._warnings.log("%s was created again; its producer writes to the new topic", self.topic)
            self._accumulator.partition_count = welcome.partition_count
        self.horizon.forget()
        self._accumulator.welcome(welcome, first=not self._hello.HasField("topic_id"))
        self._hello.topic_id = welcome.topic_id
        self._window = welcome.window
        return stream

    def press(self) -> list[Batch]:
        """Sends all batches now, and returns those without a result."""
        self.wakeup.set()
        return self._accumulator.press(monotonic())

    def pending_records(self) -> int:
        """Returns how many records have no result. Any thread may ask."""
        return self._accumulator.pending_records()

    def progressed_at(self) -> float:
        """Returns when its records last got an ack, or a slow link was seen at work. Any thread may ask."""
        return max(self._acked_at, self._transport.moved_at())

    async def run(self, first: ProduceStream) -> None:
        """Runs until the producer is closed and empty, or its client is. Then no record lacks a result."""
        end: KeldaError = ClosedError("the producer was closed before the record had its ack")
        try:
            try:
                await self._send(first)
            except asyncio.CancelledError:
                # At its end, asyncio.run cancels all tasks, also those of the stream, and waits for them.
                if not self.is_closing:
                    self._accumulator.refuse(ClosedError("the producer has ended with its event loop"))
                    with suppress(asyncio.TimeoutError):
                        await within(self._send(None), EXIT_TIMEOUT, self.progressed_at)
                raise
        except KeldaError as error:
            end = error
        finally:
            self._accumulator.refuse(end)
            self._fail(lambda _: True, end)

    async def _send(self, stream: ProduceStream | None) -> None:
        while (stream := stream or await self._reopen()) is not None:
            try:
                await self._serve(stream)
            except KeldaError as error:
                stream.node.note_failed_upload(error, sum(it.size for it in self.outbox.flying))
                if proxies.is_cut(error):
                    self._note_cut(error)
                self._note(error)
            finally:
                stream.cancel()
                self.outbox.disconnect()
            stream = None

    async def _serve(self, stream: ProduceStream) -> None:
        """Uses a stream until the producer is finished or needs a new epoch."""
        stream.notify(self.wakeup)
        self.outbox.connect(self._window)
        self._throughput.connect()
        silence = Silence(stream.node.traffic, _SILENCE_MAX, monotonic(), self._slowness)
        while True:
            now = monotonic()
            if not self.outbox.is_flying:
                silence.heard(now)
            if (message := stream.poll()) is not None:
                silence.heard(now)
                self._take(message, now)
            expires_at = self._expire(now)
            if self.outbox.renew():
                return
            if self._accumulator.is_finished():
                await stream.finish(_FINISH_TIMEOUT)
                return
            self._feed(stream, now)
            wake_at = min(expires_at, self._accumulator.due_at() if self.outbox.has_room else math.inf)
            if self.outbox.is_flying:
                is_late = now >= silence.heard_at + LOOK_INTERVAL
                if silence.is_over(now) or (is_late and self._is_outdone(stream.node)):
                    raise stream.node.silent()
                wake_at = min(wake_at, now + LOOK_INTERVAL)
            await self.wakeup.wait(wake_at)

    def _is_outdone(self, node: Node) -> bool:
        # The link has lately carried as much as a smaller batch, so that cannot explain a silence.
        size = max(batch.size for batch in self.outbox.flying)
        return self._transport.nodes.is_outdone(node, size if size > self._throughput.bytes else 0)

    async def _reopen(self) -> ProduceStream | None:
        """Opens a stream, also an idle one for its updates. Returns None if the producer is finished."""
        opening: asyncio.Task[ProduceStream] | None = None
        try:
            while True:
                expires_at = self._expire(monotonic())
                if self._accumulator.is_finished():
                    return None
                if opening is not None and opening.done():
                    done, opening = opening, None
                    try:
                        stream = done.result()
                    except KeldaError as error:
                        self._note(error)
                        continue
                    self._resume()
                    if expires_at == math.inf:
                        self.wait.succeeded()
                    return stream
                is_idle, is_early = expires_at == math.inf, monotonic() < self._retry_at
                if opening is None and (pause := self._pause(is_idle=is_idle, is_early=is_early)) is not None:
                    self.outbox.renew()
                    opening = asyncio.create_task(self._open_later(pause))
                    opening.add_done_callback(self.wakeup.set)
                await self.wakeup.wait(self._retry_at if is_idle and is_early else expires_at)
        finally:
            if opening is not None:
                await cancel(opening)
                if not opening.cancelled() and opening.exception() is None:
                    opening.result().cancel()

    def _pause(self, *, is_idle: bool, is_early: bool) -> float | None:
        """Returns the seconds before the next attempt, or None if none is due."""
        if self._accumulator.is_suspended:
            return 0 if self.appeals.begin() else None
        if is_idle and is_early:
            return None
        return max(self._backoff.jitter(_IDLE_PAUSE if is_idle else math.inf), self._retry_at - monotonic())

    async def _open_later(self, pause: float) -> ProduceStream:
        await asyncio.sleep(pause)
        return await self.open(await self._transport.nodes.pick(monotonic() + _SILENCE_MAX), math.inf)

    def _note(self, error: KeldaError) -> None:
        """Takes the error of a stream or of an attempt, and the pause that it asks for."""
        if isinstance(error, ClosedError):
            raise error
        if not error.retryable:
            self._suspend(error)
            return
        self._resume()
        self.wait.failed(error)
        self._failure = error
        if error.retry_after:
            self._retry_at = monotonic() + error.retry_after

    def _note_cut(self, error: KeldaError) -> None:
        """Makes the next stream send less, so that an ack comes before the proxy's limit."""
        flying = list(self.outbox.flying)
        if not flying:
            return
        is_alone = len(flying) == 1 and not self._throughput.acked_bytes
        self._throughput.cut()
        self._accumulator.limit_batches(self._throughput.batch_bytes)
        if is_alone and flying[0].size > self._throughput.batch_bytes:
            flying[0].cuts += 1
        if flying[0].cuts >= _CUTS_MAX:
            final = UnavailableError(str(error))
            final.retryable = False
            self._fail(lambda batch: batch is flying[0], final)

    def _suspend(self, refusal: KeldaError) -> None:
        """Fails all records, and makes no attempt until a `send` asks for one."""
        self._accumulator.suspend()
        self.appeals.refuse(refusal)
        self._refusals.log("the producer of %s is refused; each send asks again: %s", self.topic, refusal)
        self._fail(lambda _: True, refusal)
        self.outbox.spend()
        if isinstance(refusal, _SESSION_LOST):
            self._hello.session_id = uuid.uuid4().hex
        self._failure, self._retry_at = None, -math.inf
        self.wait.end()
        self.room.set()

    def _resume(self) -> None:
        self._accumulator.is_suspended = False
        self.room.set()

    def _feed(self, stream: ProduceStream, now: float) -> None:
        self._accumulator.note_flying(self.outbox.batches, now)
        self.outbox.link_bytes = self._throughput.bytes
        while self.outbox.has_room and (due := self._accumulator.take(now)) is not None:
            self.outbox.batches.append(due)
            self._pack(due)
        while (entry := self.outbox.next()) is not None:
            request = ProduceStreamRequest()
            append = request.append
            append.correlation_id, batch = entry
            assert batch.packed is not None
            assert batch.sequence is not None
            append.partition, append.sequence = batch.partition, batch.sequence
            append.batch.CopyFrom(batch.packed)
            stream.send(request)

    def _pack(self, batch: Batch) -> None:
        records, batch.records = bytes(batch.records), bytearray()
        batch.packed = pack(records, batch.count, self._compression)
        # A batch that has grown could exceed the limit of its topic.
        if self._compression != "none" and len(batch.packed.records) >= len(records):
            batch.packed = pack(records, batch.count)
        # An SDK may be set up after the producer has opened.
        self.has_sdk = self.has_sdk or _tracing.has_sdk()

    def _take(self, message: ProduceStreamResponse, now: float) -> None:
        is_throttled = message.HasField("throttled") or message.ack.throttled_ms > 0
        if is_throttled:
            self._renew(now)
            self._throttle.add(message.ack.throttled_ms or _THROTTLED_MS)
        if message.HasField("update"):
            self.horizon.forget()
            self._accumulator.welcome(message.update, first=False)
        if not message.HasField("ack"):
            return
        batch = self.outbox.answered(message.ack.correlation_id)
        if batch is None:
            return
        if message.ack.HasField("error"):
            if batch.remove_invalid(message.ack.invalid_records):
                self._repair(batch)
                return
            self._refused(batch, KeldaError.from_status(message.ack.error))
            return
        base_offset = _base_offset(message.ack, batch)
        self._note_ack(batch, now)
        self.outbox.succeed(batch)
        self._resolve(batch, base_offset)
        self._backoff.reset()
        self._failure = None
        # The acks of other partitions do not end the wait of one.
        if not any(other.refusals for other in self.outbox.batches):
            self.wait.succeeded()

    def _note_ack(self, batch: Batch, now: float) -> None:
        self._acked_at = now
        # The acks of other partitions must not keep a batch waiting for ever.
        if isinstance(self._delivery_timeout, Default) and batch is self.outbox.batches[0]:
            self._renew(now)
        if self._throughput.ack(batch.size, now):
            self._accumulator.limit_batches(self._throughput.batch_bytes)

    def _renew(self, now: float) -> None:
        if all(batch.refusals < _REFUSALS_MAX for batch in self.outbox.batches):
            self._renewed_at = now

    def _repair(self, batch: Batch) -> None:
        self.outbox.recall(batch)
        if batch.count:
            self._pack(batch)
        else:
            self._resolve(batch, 0)

    def _refused(self, batch: Batch, error: KeldaError) -> None:
        batch.refusals += 1
        if isinstance(error, SequenceOutOfOrderError):
            if self.outbox.is_behind_invalid(batch):
                self.outbox.recall(batch)
                return
            if self.outbox.has_predecessor(batch):
                # The broker misses an earlier batch, whose own error is still to come.
                error.retryable = True
                raise error
            if not batch.is_unsure:
                # An earlier batch has failed, or the broker has forgotten an idle session.
                self.outbox.postpone(batch)
                return
        if error.retryable or isinstance(error, _REFUSALS):
            batch.is_unsure |= error.retryable
            raise error
        self._fail(lambda other: other is batch, error)

    def _deadline(self, born: float) -> float:
        return max(born, min(self._renewed_at, born + _RENEWAL_MAX)) + self._delivery_timeout

    def _expire(self, now: float) -> float:
        """Fails the batches that are late, or will be before the next attempt. Returns the next deadline."""
        attempt_at = max(now, self._retry_at)
        while (deadline := self._deadline(self._accumulator.oldest_born())) <= attempt_at:
            error = self._failure if self._failure and attempt_at > now else self._timed_out()
            self._fail(lambda batch: self._deadline(batch.born) <= attempt_at, error)
        return deadline

    def _timed_out(self) -> KeldaError:
        cause = f"; the last error was: {self._failure}" if self._failure else ""
        error = TimedOutError(f"the record got no ack within {self._delivery_timeout:g} s{cause}")
        error.__cause__ = self._failure
        return error

    def _fail(self, is_failed: Callable[[Batch], bool], error: KeldaError) -> None:
        self.outbox.fail(is_failed)
        failed = self._accumulator.remove(is_failed)
        if count := sum(batch.count for batch in failed):
            self._warnings.log("%d records for %s have failed: %s", count, self.topic, error)
        for batch in failed:
            batch.losses = self.losses
            own = _in_doubt(error) if self.outbox.is_in_doubt(batch) else error
            self.losses.add(batch, batch.count, own)
            self._resolve(batch, own)

    def _resolve(self, batch: Batch, result: int | KeldaError) -> None:
        for index, error in batch.invalid.items():
            batch.unseen[index] = self.losses
            self.losses.add((batch, index), 1, error)
        if first := next(iter(batch.invalid.values()), None):
            self._warnings.log("%d records for %s have failed: %s", len(batch.invalid), self.topic, first)
        self._accumulator.release(batch)
        batch.resolve(result)
        self.room.set()


def _in_doubt(error: KeldaError) -> KeldaError:
    """A refusal says nothing of an attempt that it does not answer."""
    if error.retryable or (error.reason is None and error.code not in _PROXY_REFUSALS):
        return error
    marked = type(error)(f"{error}; the record may have been written")
    vars(marked).update(vars(error), metadata={**error.metadata, "outcome": "unknown"})
    return marked


def _base_offset(ack: ProduceAck, batch: Batch) -> int:
    shares = [(share.partition, share.record_count) for share in ack.ok.partitions]
    if shares != [(batch.partition, batch.count)]:
        raise protocol_error("an ack is not about the batch that was sent")
    return ack.ok.partitions[0].base_offset
