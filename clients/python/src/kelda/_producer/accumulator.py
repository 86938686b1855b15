"""Collects records into batches. It does no I/O and reads no clock."""

from __future__ import annotations

import math
import random
import threading
from collections import OrderedDict, deque
from collections.abc import Callable
from functools import lru_cache
from typing import TYPE_CHECKING

from kelda._producer.delivery import Batch, Delivery
from kelda.batch import partition_for
from kelda.errors import ClosedError, InvalidArgumentError, KeldaError, KeyRequiredError
from kelda.v1.limits_pb2 import Limits
from kelda.v1.produce_service_pb2 import ProduceUpdate, ProduceWelcome
from kelda.v1.record_pb2 import LogRecord

if TYPE_CHECKING:
    from opentelemetry.trace import Span

_HEADER_KEY_BYTES_MAX = 255
# Without a linger, a batch waits so long at most for those of other partitions, which may be slow.
_BUSY_LINGER = 0.005
# With fewer records in flight, a common batch saves little and costs a sync.
_BUSY_RECORDS = 16
# Records without a key stay so long on a partition: a slow sender moves on with each of them.
_STAY = 0.01


@lru_cache(maxsize=4096)
def _frame(size: int) -> bytes:
    """Returns the tag and the length that stand before a record in a `RecordSet`."""
    frame = bytearray(b"\x0a")
    while size >= 0x80:
        frame.append(size & 0x7F | 0x80)
        size >>= 7
    frame.append(size)
    return bytes(frame)


class Accumulator:
    """Holds one open batch for each partition, and the full ones in their order.

    It has a lock, because the sync face adds records on the caller's thread: a hop to the event loop for
    each record would cost more than all other work.
    """

    def __init__(self, batch_bytes: int, buffer_bytes: int, linger: float | None) -> None:
        self.partition_count = 1
        # A batch was opened or filled since the owner last reset this.
        self.has_news = False
        # The broker has refused the producer. Records wait outside, since the topic may be another by now.
        self.is_suspended = False
        self._batch_bytes = self._batch_bytes_wanted = batch_bytes
        self._batch_bytes_passing = math.inf
        self._buffer_bytes = buffer_bytes
        self._is_eager = linger is None
        self._linger = _BUSY_LINGER if linger is None else linger
        self._limits = Limits()
        self._record_bytes_max = self._batch_records_max = 0
        self._lock = threading.Lock()
        self._open: dict[int, Batch] = {}
        self._full: deque[Batch] = deque()
        # All batches without a result, oldest first: also those that were taken.
        self._pending: OrderedDict[Batch, None] = OrderedDict()
        self._bytes = 0
        # Their open batches wait for an ack.
        self._busy: set[int] = set()
        self._sticky = random.getrandbits(31)
        self._stays_until = -math.inf
        # Whether the batch of the last record without a key is sealed.
        self._may_move = True
        self._due_until = -math.inf
        self._refusal: KeldaError | None = ClosedError("the producer is not open")

    def welcome(self, welcome: ProduceWelcome | ProduceUpdate, *, first: bool) -> None:
        """Takes the limits of a stream. The first one lets records in."""
        with self._lock:
            self._limits = limits = welcome.limits
            # A node that lags may not know of the newest partitions.
            self.partition_count = max(self.partition_count, welcome.partition_count)
            self._resize()
            self._batch_records_max = limits.batch_records_max
            fitting = limits.batch_bytes_max - len(_frame(limits.batch_bytes_max))
            self._record_bytes_max = min(limits.record_bytes_max, fitting)
            if first:
                self._refusal = None

    def limit_batches(self, size: float) -> None:
        """Keeps further batches to the size that passes a proxy."""
        with self._lock:
            self._batch_bytes_passing = size
            self._resize()

    def refuse(self, error: KeldaError) -> None:
        """Takes no more records, and lets none linger."""
        with self._lock:
            self._refusal = self._refusal or error
            self._due_until = math.inf

    def suspend(self) -> None:
        """Has no room until `is_suspended` is reset. An `add` on another thread finishes first."""
        with self._lock:
            self.is_suspended = True

    def check_open(self) -> None:
        """Raises the reason why it takes no records, if there is one."""
        if self._refusal is not None:
            raise self._refusal.with_traceback(None)

    def encode(self, record: LogRecord) -> bytes:
        """Encodes a record. It refuses here what would make the broker refuse a whole batch."""
        if self._limits.requires_keys and not (record.HasField("key") or self.is_suspended):
            raise KeyRequiredError("the topic is compacted or has a key index: give each record a key")
        if headers := record.headers:
            if len(headers) > self._limits.record_headers_max:
                raise InvalidArgumentError(f"a record has at most {self._limits.record_headers_max} headers")
            if any(len(header.key.encode()) > _HEADER_KEY_BYTES_MAX for header in headers):
                raise InvalidArgumentError(f"the name of a header has at most {_HEADER_KEY_BYTES_MAX} bytes")
        encoded = record.SerializeToString()
        if len(encoded) > self._record_bytes_max:
            raise InvalidArgumentError(
                f"the record has {len(encoded)} bytes, but the topic takes at most {self._record_bytes_max}"
            )
        return encoded

    def add(self, record: bytes, place: int | bytes | None, span: Span | None, now: float) -> Delivery | None:
        """Takes an encoded record, with its partition or its key. Returns None if there is no room now."""
        frame = _frame(len(record))
        size = len(frame) + len(record)
        with self._lock:
            self.check_open()
            if self.is_suspended:
                return None
            if self._bytes and self._bytes + size > self._buffer_bytes:
                # Only results make room, so nothing may linger.
                self._due_until, self.has_news = now, True
                return None
            partition = partition_for(place, self.partition_count) if isinstance(place, bytes) else place
            batch = self._batch_for(size, partition, now)
            batch.records += frame
            batch.records += record
            batch.size += size
            batch.count += 1
            self._bytes += size
            if span is not None:
                batch.spans[batch.count - 1] = span
            if batch.size >= self._batch_bytes or batch.count >= self._batch_records_max:
                self._seal_full(batch)
            return Delivery(batch, batch.count - 1)

    def take(self, now: float) -> Batch | None:
        """Returns the next batch to send. A batch that is due goes on filling until this call."""
        with self._lock:
            if self._full:
                return self._full.popleft()
            due_at, batch = self._next_open()
            return self._seal(batch) if batch is not None and due_at <= now else None

    def due_at(self) -> float:
        """Returns when `take` has a batch."""
        with self._lock:
            return -math.inf if self._full else self._next_open()[0]

    def press(self, now: float) -> list[Batch]:
        """Makes all batches due, and returns those without a result."""
        with self._lock:
            self._due_until = max(self._due_until, now)
            return list(self._pending)

    def note_flying(self, batches: list[Batch], now: float) -> None:
        """Takes the batches in flight. Without a linger, they decide when the open ones are due."""
        if self._is_eager:
            with self._lock:
                self._busy = {batch.partition for batch in batches}
                if sum(batch.count for batch in batches[:_BUSY_RECORDS]) < _BUSY_RECORDS:
                    self._due_until = max(self._due_until, now)

    def pending_records(self) -> int:
        """Returns how many records have no result."""
        with self._lock:
            return sum(batch.count + len(batch.invalid) for batch in self._pending)

    def oldest_born(self) -> float:
        """Returns when the oldest batch without a result got its first record."""
        with self._lock:
            return next(iter(self._pending)).born if self._pending else math.inf

    def remove(self, is_removed: Callable[[Batch], bool]) -> list[Batch]:
        """Takes batches out that have failed. Returns them with those that were taken already."""
        with self._lock:
            self._full = deque(batch for batch in self._full if not is_removed(batch))
            for batch in list(filter(is_removed, self._open.values())):
                self._seal(batch)
            return list(filter(is_removed, self._pending))

    def release(self, batch: Batch) -> None:
        """Frees the room of a batch that has its result."""
        with self._lock:
            del self._pending[batch]
            self._bytes -= batch.size

    def is_finished(self) -> bool:
        """Whether all records have their result, and no more can come."""
        with self._lock:
            return self._refusal is not None and not self._pending

    def _resize(self) -> None:
        sizes = self._batch_bytes_wanted, self._limits.batch_bytes_max, self._batch_bytes_passing
        self._batch_bytes = int(min(sizes))

    def _batch_for(self, size: int, partition: int | None, now: float) -> Batch:
        while True:
            if partition is None and self._may_move:
                self._may_move = False
                if now >= self._stays_until:
                    self._sticky, self._stays_until = self._sticky + 1, now + _STAY
            chosen = self._sticky % self.partition_count if partition is None else partition
            batch = self._open.get(chosen)
            if batch is None:
                self.has_news = True
                batch = self._open[chosen] = Batch(chosen, now)
                batch.is_sticky = partition is None and self.partition_count > 1
                self._pending[batch] = None
                return batch
            if batch.size + size <= self._batch_bytes:
                return batch
            self._seal_full(batch)

    def _seal_full(self, batch: Batch) -> None:
        self._full.append(self._seal(batch))
        if batch.partition == self._sticky % self.partition_count:
            self._stays_until = -math.inf

    def _seal(self, batch: Batch) -> Batch:
        del self._open[batch.partition]
        if batch.partition == self._sticky % self.partition_count:
            self._may_move = True
        self.has_news = True
        return batch

    def _next_open(self) -> tuple[float, Batch | None]:
        for batch in self._open.values():
            if batch.born <= self._due_until:
                return batch.born, batch
            if batch.is_sticky or batch.partition not in self._busy:
                return batch.born + self._linger, batch
        return math.inf, None
