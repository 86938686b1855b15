from __future__ import annotations

import asyncio
import operator
from contextlib import suppress
from time import monotonic
from typing import TYPE_CHECKING, get_args

from kelda import _tracing
from kelda._net.process import PROCESS
from kelda._net.silence import Default, within
from kelda._net.transport import Transport
from kelda._producer.accumulator import Accumulator
from kelda._producer.delivery import Delivery
from kelda._producer.ending import ENDING
from kelda._producer.losses import Losses
from kelda._producer.sender import Sender
from kelda._resource import Resource, cancel
from kelda._values import Headers, Value, to_wire
from kelda.batch import Compression
from kelda.errors import ClosedError, InvalidArgumentError, KeldaError, TimedOutError
from kelda.errors._base import require, require_type

if TYPE_CHECKING:
    from opentelemetry.trace import Span

    # An encoded record, its partition or else its key, its span, and when it is due.
    Prepared = tuple[bytes, int | bytes | None, Span | None, int]

# The broker forgets a session after 24 hours; a batch must have its result well before.
_DELIVERY_TIMEOUT_MAX = 12 * 3600


class Producer(Resource):
    """Writes to one topic. `Client.producer` makes it.

    Records of one partition are written in the order of their `send`. The producer repeats batches after a
    lost connection, and its session keeps a repeat from being written twice.

    It lives until it is closed. If the broker refuses it, as after a removed grant or a deleted topic, the
    records that it holds fail. Each later `send` then asks the broker again, and raises its refusal.
    """

    def __init__(
        self,
        transport: Transport,
        registry: dict[Resource, None],
        topic: str,
        *,
        compression: Compression,
        linger: float | None,
        batch_bytes: int,
        buffer_bytes: int,
        delivery_timeout: float,
    ) -> None:
        """@private"""  # noqa: D415
        require_type(topic, str, "topic")
        require(compression in get_args(Compression), "compression must be none, lz4, zstd or gzip")
        require(batch_bytes > 0 and buffer_bytes > 0, "batch_bytes and buffer_bytes must be above 0")
        require(
            0 <= (0 if linger is None else linger) < delivery_timeout <= _DELIVERY_TIMEOUT_MAX,
            "delivery_timeout must be longer than linger, and at most 12 hours",
        )
        super().__init__(transport, registry)
        self._topic = topic
        self._accumulator = Accumulator(batch_bytes, buffer_bytes, linger)
        self._sender = Sender(transport, topic, self._accumulator, compression, delivery_timeout)
        self._task: asyncio.Task[None] | None = None
        # Senders that wait keep their order, and later ones do not pass them.
        self._turn = asyncio.Lock()
        self._waiting = 0
        self._must_yield = False

    async def send(
        self,
        value: Value,
        *,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        deliver_at_ms: int | None = None,
        delay: float | None = None,
        ttl_ms: int | None = None,
    ) -> Delivery:
        """Puts a record into the buffer, and waits only while that is full. A cancelled call sends nothing.

        Args:
            value: Bytes, text (as UTF-8), a protobuf message, or a `kelda.json_value`. None is a tombstone.
            key: Records with equal keys go to one partition. The others fill one batch at a time.
            headers: Names and values, at most 64.
            partition: The partition, whatever the key is.
            timestamp_ms: When the event happened, since the Unix epoch. None: the time of the append.
            deliver_at_ms: Queues deliver the record at this time since the Unix epoch, not before. At most
                366 days ahead. It must be within the topic's retention too, for which this call asks
                the broker about once a minute.
            delay: The same in seconds from now.
            ttl_ms: Queues drop the record after so much time.

        Returns:
            The delivery. Await it for the record's partition and offset.

        Raises:
            kelda.errors.InvalidArgumentError: The topic cannot take the record, such as a too large one.
            kelda.errors.KeyRequiredError: The record has no key, and the topic is a table.
            kelda.errors.KeldaError: The producer is closed, or the broker still refuses it.
        """
        self._transport.check()
        prepared = self._prepare(value, key, headers, partition, timestamp_ms, deliver_at_ms, delay, ttl_ms)
        delivery = None if self._must_yield else self._offer(prepared)
        if delivery is None:
            delivery = await self._admit(prepared)
        if self._accumulator.has_news:
            self._announce()
            # A loop of sends would otherwise keep the event loop to itself until the buffer is full.
            self._must_yield = True
        return delivery

    async def flush(self) -> None:
        """Sends the records of all finished `send` calls now, and waits for their results.

        Raises:
            kelda.errors.KeldaError: A record has failed, and no delivery or flush has raised its error yet.
                It is an `InvalidRecordError` only if all such records are invalid.
        """
        self._transport.check()
        for batch in self._sender.press():
            await batch.done.wait()
        self._report()

    async def close(self, timeout: float | None = Default(30.0)) -> None:
        """Sends what the buffer holds, and ends the producer.

        Args:
            timeout: Seconds until the remaining records fail with `kelda.errors.ClosedError`. The default
                counts from the last progress. None: only their delivery timeouts end the wait.

        Raises:
            kelda.errors.TimedOutError: Records were left at the deadline. They may have been written.
            kelda.errors.KeldaError: As `flush`.
        """
        self._is_closed = True
        if self._task is None or PROCESS.is_forked:
            return
        self._accumulator.refuse(ClosedError("the producer is closed"))
        self._sender.wakeup.set()
        self._sender.room.set()
        try:
            with suppress(TimeoutError):
                await within(asyncio.wait([self._task]), timeout, self._sender.progressed_at)
            is_late = not self._accumulator.is_finished()
        finally:
            self._sender.is_closing = True
            self._registry.pop(self, None)
            await cancel(self._task)
        # A cancelled close does not get here, so the end of the program reports its loss.
        ENDING.senders.pop(self._sender, None)
        if is_late:
            self._sender.losses = Losses()
            raise TimedOutError("the producer was closed before all records had their acks")
        if not self._task.cancelled():
            self._task.result()
        self._report()

    async def _open(self) -> None:
        stream = await self._transport.repeat(self._sender.open, wait=self._sender.wait)
        self._sender.wait.succeeded()
        self._task = asyncio.create_task(self._sender.run(stream))
        self._task.add_done_callback(self._forget)
        ENDING.watch(self._sender)

    def _forget(self, _task: object) -> None:
        if not (self._sender.losses.records or self._sender.pending_records()):
            ENDING.senders.pop(self._sender, None)

    def _prepare(
        self,
        value: Value,
        key: bytes | str | None,
        headers: Headers | None,
        partition: int | None,
        timestamp_ms: int | None,
        deliver_at_ms: int | None,
        delay: float | None,
        ttl_ms: int | None,
    ) -> Prepared:
        """Does the work that needs no event loop. The sync face calls this and `_offer` on its thread."""
        self._accumulator.check_open()
        record = to_wire(value, key, headers, timestamp_ms, deliver_at_ms, delay, ttl_ms)
        place: int | bytes | None = None
        if partition is not None:
            # Another type would fail later, in the task that serves all records.
            place = partition = int(operator.index(partition))
            require(0 <= partition < 2**31, "partition is out of range")
        elif key is not None:
            place = record.key
        due_ms = 0 if deliver_at_ms is None and delay is None else record.deliver_at_ms
        if not (self._sender.has_sdk or _tracing.has_context()):
            return self._accumulator.encode(record), place, None, due_ms
        added = _tracing.lacking(record)
        span = _tracing.start_send(self._topic, record)
        try:
            with suppress(InvalidArgumentError):
                return self._accumulator.encode(record), place, span, due_ms
            # A trace must not cost the record its delivery.
            _tracing.remove(record, added)
            return self._accumulator.encode(record), place, span, due_ms
        except (ValueError, KeldaError) as error:
            _tracing.end_sends([span], partition, error)
            raise

    def _offer(self, prepared: Prepared) -> Delivery | None:
        record, place, span, due_ms = prepared
        if self._waiting or (due_ms and not self._sender.horizon.allows(due_ms)):
            return None
        try:
            return self._accumulator.add(record, place, span, monotonic())
        except Exception as error:
            _abandon(prepared, error)
            raise

    async def _add(self, prepared: Prepared) -> Delivery | None:
        record, place, span, due_ms = prepared
        if due_ms and not self._accumulator.is_suspended:
            await self._sender.horizon.check(due_ms)
        return self._accumulator.add(record, place, span, monotonic())

    async def _admit(self, prepared: Prepared) -> Delivery:
        self._waiting += 1
        appeal = self._sender.appeals.next()
        try:
            async with self._turn:
                if self._must_yield:
                    self._must_yield = False
                    await asyncio.sleep(0)
                while (delivery := await self._add(prepared)) is None:
                    if self._accumulator.is_suspended:
                        self._sender.appeals.ask(appeal)
                    self._announce()
                    self._sender.room.clear()
                    await self._sender.room.wait()
                self._sender.wakeup.set()
                return delivery
        except BaseException as error:
            _abandon(prepared, error)
            raise
        finally:
            self._waiting -= 1

    def _announce(self) -> None:
        self._accumulator.has_news = False
        self._sender.wakeup.set()

    def _report(self) -> None:
        losses, self._sender.losses = self._sender.losses, Losses()
        if (error := losses.error()) is not None:
            raise error.with_traceback(None)


def _abandon(prepared: Prepared, error: BaseException) -> None:
    _, place, span, _ = prepared
    if span is not None:
        _tracing.end_sends([span], place if isinstance(place, int) else None, error)
