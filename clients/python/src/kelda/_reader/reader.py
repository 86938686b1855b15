import asyncio
import math
from collections.abc import Callable, Iterable
from time import monotonic

from grpc import StatusCode

from kelda._functions import check_function, is_async
from kelda._log import Throttle, Wait, Warnings
from kelda._net.backoff import REFUSAL_PAUSE, Backoff
from kelda._net.nodes import Node
from kelda._net.process import PROCESS
from kelda._net.silence import Patience
from kelda._net.stream import Stream
from kelda._net.transport import Transport
from kelda._position import Position, Start, start_position
from kelda._reader.progress import Gap, Progress
from kelda._record import Record
from kelda._resource import Resource, cancel
from kelda.errors import ClosedError, KeldaError, TierUnavailableError
from kelda.errors._base import ignored_error, protocol_error, require, require_type
from kelda.v1.consume_service_pb2 import OUT_OF_RANGE_POLICY_EARLIEST, ConsumeRequest, ConsumeResponse
from kelda.v1.record_pb2 import RECORD_FORMAT_BATCHES

_HEARTBEAT_INTERVAL_MS = 2000
_SILENT_INTERVALS_MAX = 3
_SLOW_MESSAGE_BYTES = 64 << 10
# A grant or a token may come back.
_REFUSALS = (StatusCode.PERMISSION_DENIED, StatusCode.UNAUTHENTICATED)


class Reader(Resource):
    """An async iterator over the records of a topic. `Client.reader` makes it.

    It resumes by itself after a broken or silent stream, and reads only a few MiB ahead. A cancelled `anext`
    loses no record. The iteration raises a `kelda.errors.KeldaError` if the error is final, such as
    `OffsetOutOfRangeError`, or if no stream opens within the client's timeout.

    With `follow`, it outlasts any outage, a removed grant, and the refusal of credentials that are in files,
    unless the client was given a `timeout`. If it raises such a refusal, it stays open: the next iteration
    goes on at its position.
    """

    def __init__(
        self,
        transport: Transport,
        registry: dict[Resource, None],
        topic: str,
        *,
        start: Start | Position,
        follow: bool,
        partitions: Iterable[int] | None,
        on_gap: Callable[[Gap], object] | None,
        expression: str | None,
        skip_damaged: bool,
        on_wait: Callable[[bool], None] = lambda _: None,
    ) -> None:
        """@private"""  # noqa: D415
        require_type(topic, str, "topic")
        require_type(expression, str | None, "filter")
        if on_gap is not None:
            check_function(on_gap, "on_gap")
            require(not is_async(on_gap), "on_gap must not be async")
        super().__init__(transport, registry)
        request = _request(topic, start, partitions)
        request.follow, request.filter = follow, expression or ""
        request.skip_damaged = skip_damaged
        if on_gap is not None:
            request.on_out_of_range = OUT_OF_RANGE_POLICY_EARLIEST
        self._topic = topic
        self._on_gap = on_gap
        # A table hears whether there is a stream, whenever the reader runs out of records or loses one.
        self._on_wait = on_wait
        self._progress = Progress(request)
        self._backoff = Backoff()
        self._is_following = follow
        self._patience = transport.patience if follow else transport.timeout
        self._outage, self._throttle = Wait(f"the reader of {topic}"), Throttle(f"the reader of {topic}")
        self._refusal = Wait(f"the reader of {topic}")
        self._gaps = Warnings(100)
        self._stream: Stream[ConsumeRequest, ConsumeResponse] | None = None
        self._silence_max = 0.0
        self._slowness = Patience()
        self._filling: asyncio.Task[None] | None = None

    @property
    def position(self) -> Position:
        """The position after the last record that the iteration has returned."""
        return self._progress.position

    def __aiter__(self) -> "Reader":
        return self

    async def __anext__(self) -> Record:
        if self._progress.records or await self._wait():
            return self._progress.pop()
        raise StopAsyncIteration

    async def close(self) -> None:
        """Ends the stream. An iteration that waits ends without an error."""
        if PROCESS.is_forked:
            return
        self._is_closed = True
        self._end()
        self._progress.records.clear()
        if self._filling is not None:
            await cancel(self._filling)

    async def _open(self) -> None:
        await self._transport.repeat(self._attempt, self._backoff, wait=self._outage)
        self._outage.succeeded()

    def _open_lazily(self) -> None:
        """Leaves the first stream to the iteration, which has the patience of a running reader."""
        self._was_opened = True

    async def _wait(self) -> bool:
        """Waits until there are records, or returns False at the end."""
        self._transport.check()
        if not self._was_opened:
            raise ClosedError("the reader is not open: use `async with` or `await`")
        while not self._progress.records:
            # A task of its own keeps its timeouts and attempts going when callers are cancelled.
            if self._filling is None:
                if self._progress.has_ended:
                    return False
                self._filling = asyncio.create_task(self._fill())
            filling = self._filling
            await asyncio.wait([filling])
            if self._filling is filling:
                self._filling = None
            if not filling.cancelled():
                filling.result()
        return True

    async def _fill(self) -> None:
        progress = self._progress
        try:
            while not progress.records and not progress.has_ended:
                if progress.unpack():
                    continue
                message = await self._outlast()
                if message is None:
                    progress.has_ended = True
                elif (gap := progress.take(message)) is not None:
                    self._tell(gap)
        except Exception as error:
            is_refusal = isinstance(error, KeldaError) and error.code in _REFUSALS
            progress.has_ended |= not (is_refusal and self._is_following)
            raise
        finally:
            if progress.has_ended:
                self._end()

    def _tell(self, gap: Gap) -> None:
        if self._on_gap is not None:
            self._on_gap(gap)
        else:
            text = "the reader of %s skips the damaged offsets %d to %d of partition %d"
            self._gaps.log(text, self._topic, gap.from_offset, gap.to_offset - 1, gap.partition)

    async def _outlast(self) -> ConsumeResponse | None:
        """As `_receive`, but waits for a grant or for new credentials."""
        while True:
            try:
                message = await self._receive()
            except KeldaError as error:
                if not (self._is_following and self._transport.outlasts(error)):
                    raise
                self._refusal.refused(error)
                await asyncio.sleep(REFUSAL_PAUSE)
            else:
                self._refusal.succeeded()
                return message

    async def _receive(self) -> ConsumeResponse | None:
        """Returns the next message of this stream or a later one, or None if nothing is left to read."""
        # Only a refusal or a lazy opening leaves the reader without a stream.
        pause = self._backoff.jitter() if self._stream is None else None
        tier_deadline = math.inf
        while True:
            if pause is not None:
                await asyncio.sleep(pause)
                await self._transport.repeat(
                    self._attempt, self._backoff, wait=self._outage, timeout=self._patience
                )
            assert self._stream is not None
            self._on_wait(True)
            try:
                message = await self._stream.expect(self._silence_max, self._slowness)
            except KeldaError as error:
                self._disconnect()
                if error.retryable and self._progress.is_finished:
                    return None
                left = self._patience
                # Streams open even while the tier is down, so only a further message ends that outage.
                if isinstance(error, TierUnavailableError):
                    tier_deadline = min(tier_deadline, monotonic() + left)
                    left = tier_deadline - monotonic()
                if (pause := self._backoff.pause(error, left)) is None:
                    raise
                self._outage.failed(error)
            else:
                self._backoff.reset()
                self._outage.succeeded()
                self._throttle.add(message.records.throttled_ms + message.heartbeat.throttled_ms)
                return message

    async def _attempt(self, node: Node, deadline: float) -> None:
        request = self._progress.request()
        # One timeout may be that of a frozen node.
        request.message_bytes_max = _SLOW_MESSAGE_BYTES if self._slowness.factor(monotonic()) > 2 else 0
        stream, first = await self._transport.open(
            node, deadline, lambda metadata: node.consume.Consume(request, metadata=metadata)
        )
        if first.started.heartbeat_interval_ms <= 0:
            stream.cancel()
            raise protocol_error("a consume stream did not begin with its start")
        if request.filter and not first.started.filtered:
            stream.cancel()
            raise ignored_error("filter")
        self._stream = stream
        self._silence_max = first.started.heartbeat_interval_ms / 1000 * _SILENT_INTERVALS_MAX
        self._progress.start(first.started)

    def _end(self) -> None:
        self._progress.has_ended = True
        self._registry.pop(self, None)
        self._disconnect()

    def _disconnect(self) -> None:
        if self._stream is not None:
            self._stream.cancel()
            self._stream = None
            self._on_wait(False)


def _request(topic: str, start: Start | Position, partitions: Iterable[int] | None) -> ConsumeRequest:
    request = ConsumeRequest(
        topic=topic,
        format=RECORD_FORMAT_BATCHES,
        heartbeat_interval_ms=_HEARTBEAT_INTERVAL_MS,
        all_partitions=partitions is None,
        sparse_batches=True,
        check_deletions=True,
    )
    offsets, horizons = {}, {}
    if isinstance(start, Position):
        request.topic_id, offsets, horizons = start.topic_id, dict(start.offsets), dict(start.horizons)
    else:
        request.start.CopyFrom(start_position(start))
    for partition in offsets if partitions is None else partitions:
        named = request.partitions.add(partition=partition)
        if partition in offsets:
            named.start.offset = offsets[partition]
            named.tombstone_horizon = horizons.get(partition, 0)
    require(partitions is None or bool(request.partitions), "partitions must not be empty")
    return request
