from __future__ import annotations

import asyncio
from collections.abc import Generator
from typing import TYPE_CHECKING, Any, NamedTuple

from kelda import _tracing
from kelda._net.process import PROCESS
from kelda._producer.losses import Losses
from kelda.errors import KeldaError
from kelda.v1.record_pb2 import RecordBatch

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
        self.spans: list[Span] = []
        self.packed: RecordBatch | None = None
        self.sequence: int | None = None
        # An attempt got no clear answer, so the batch may be written.
        self.is_unsure = False
        self.refusals = 0
        # Its first record could have gone to another partition.
        self.is_sticky = False
        self.done = asyncio.Event()
        self.base_offset = 0
        self.error: KeldaError | None = None
        # They count the batch until a caller has seen its error.
        self.losses: Losses | None = None

    def resolve(self, result: int | KeldaError) -> None:
        """Takes the offset of the first record, or the error of all."""
        if isinstance(result, KeldaError):
            self.error = result
        else:
            self.base_offset = result
        _tracing.end_sends(self.spans, self.partition, self.error)
        # Deliveries keep the batch alive.
        self.records, self.packed, self.spans = bytearray(), None, []
        self.done.set()

    def check(self) -> None:
        """Raises the error, if there is one."""
        if self.error is not None:
            losses, self.losses = self.losses, None
            if losses is not None:
                losses.forget(self, self.count)
            # Many records share the error, and each raise would make its traceback longer.
            raise self.error.with_traceback(None)


class Delivery:
    """The result of one record: `receipt = await delivery`.

    The await raises a `kelda.errors.KeldaError` if the record has failed. Cancelling it does not take the
    record back. Nobody has to await a delivery: `Producer.flush` raises errors that nobody has seen.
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
        self._batch.check()
        return Receipt(self._batch.partition, self._batch.base_offset + self._index)
