from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import Generator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from kelda import _tracing
from kelda._net.process import PROCESS
from kelda._producer.losses import Losses
from kelda.batch import unpack
from kelda.errors import InvalidRecordError, KeldaError
from kelda.v1.record_pb2 import RecordBatch, RecordSet, RecordViolation

if TYPE_CHECKING:
    from opentelemetry.trace import Span


class Receipt(NamedTuple):
    """Where a record is. It is fsynced on a majority of the partition's replicas."""

    partition: int
    """Its partition."""
    offset: int
    """Its offset."""


class Batch:
    """Records for one partition, from the first of them to their common result."""

    def __init__(self, partition: int, born: float) -> None:
        self.partition = partition
        self.born = born
        self.records = bytearray()
        self.size = 0
        self.count = 0
        self.spans: dict[int, Span] = {}
        self.packed: RecordBatch | None = None
        self.sequence: int | None = None
        # An attempt got no clear answer, so the batch may be written.
        self.is_unsure = False
        self.refusals = 0
        # How many streams were cut while they carried nothing else.
        self.cuts = 0
        # Its first record could have gone to another partition.
        self.is_sticky = False
        self.done = asyncio.Event()
        self.base_offset = 0
        self.error: KeldaError | None = None
        # They count the batch until a caller has seen its error.
        self.losses: Losses | None = None
        # The records that were taken out, by the index of their delivery. `count` does not include them.
        self.invalid: dict[int, KeldaError] = {}
        self.unseen: dict[int, Losses] = {}
        # The indexes of the others, once some are taken out.
        self._kept: list[int] = []

    def remove_invalid(self, violations: Sequence[RecordViolation]) -> bool:
        """Takes out the records that an ack names, if any. The others must be packed again."""
        named = {it.record_index: it for it in violations if 0 <= it.record_index < self.count}
        if not named:
            return False
        assert self.packed is not None
        indexes = self._kept or range(self.count)
        self.invalid.update((indexes[at], _invalid_record(it)) for at, it in named.items())
        self._kept = [index for index in indexes if index not in self.invalid]
        rest = [record for at, record in enumerate(unpack(self.packed)) if at not in named]
        self.records, self.count = bytearray(RecordSet(records=rest).SerializeToString()), len(rest)
        return True

    def resolve(self, result: int | KeldaError) -> None:
        """Takes the offset of the first record, or the error of all."""
        if isinstance(result, KeldaError):
            self.error = result
        else:
            self.base_offset = result
        for index, span in self.spans.items():
            _tracing.end_sends([span], self.partition, self.invalid.get(index, self.error))
        # Deliveries keep the batch alive.
        self.records, self.packed, self.spans = bytearray(), None, {}
        self.done.set()

    def offset(self, index: int) -> int:
        """Returns the offset of a record, or raises its error."""
        if index in self.invalid:
            if (losses := self.unseen.pop(index, None)) is not None:
                losses.forget((self, index), 1, self.invalid[index])
            raise self.invalid[index].with_traceback(None)
        if self.error is not None:
            losses, self.losses = self.losses, None
            if losses is not None:
                losses.forget(self, self.count, self.error)
            # Many records share the error, and each raise would make its traceback longer.
            raise self.error.with_traceback(None)
        return self.base_offset + (bisect_left(self._kept, index) if self.invalid else index)


class Delivery:
    """The result of one record: `receipt = await delivery`.

    The await raises a `kelda.errors.KeldaError` if the record has failed. Cancelling it does not take the
    record back. Nobody has to await a delivery: `Producer.flush` raises errors that nobody has seen.

    A record that does not fit the topic's schema fails alone, with `kelda.errors.InvalidRecordError`.
    """

    __slots__ = ("_batch", "_index")

    def __init__(self, batch: Batch, index: int) -> None:
        self._batch = batch
        self._index = index

    def done(self) -> bool:
        """Whether the record has its result."""
        return self._batch.done.is_set()

    def __await__(self) -> Generator[Any, None, Receipt]:
        if not self.done():
            PROCESS.check_fork()
            yield from self._batch.done.wait().__await__()
        return self._receipt()

    def _receipt(self) -> Receipt:
        return Receipt(self._batch.partition, self._batch.offset(self._index))


def _invalid_record(told: RecordViolation) -> KeldaError:
    place = f"{told.field}: " if told.field else ""
    error = InvalidRecordError(f"the record does not fit the schema: {place}{told.cause} ({told.rule})")
    error.metadata = {"field": told.field, "rule": told.rule, "cause": told.cause}
    return error
