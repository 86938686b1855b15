"""Transactions and unique jobs."""

from collections.abc import Awaitable, Iterable, Sequence
from copy import deepcopy
from dataclasses import dataclass
from typing import TypeVar

from grpc import StatusCode

from kelda import _tracing
from kelda._append import Appended, NewRecord, checked_key, receipts, wire_record
from kelda._net.transport import Transport
from kelda._values import Headers, Value, to_wire
from kelda.errors import KeldaError
from kelda.errors._base import WrongTypeError, ignored_error, protocol_error, require, require_type
from kelda.v1.job_service_pb2 import AddJobRequest, AddJobResponse
from kelda.v1.record_pb2 import LogRecord
from kelda.v1.transaction_service_pb2 import TransactAppend, TransactRequest, TransactResponse

T = TypeVar("T")

_REQUEST_BYTES_MAX = 16 << 20
# An append stays well below the default limit of a batch, unless it has only one record.
_APPEND_BYTES = 512 << 10
# Counts for each output, so that the limits of bytes also bound the number of empty records.
_OVERHEAD_BYTES = 32


class Output:
    """A record for a topic, in a transaction. The other arguments are those of `Producer.send`."""

    def __init__(
        self,
        topic: str,
        value: Value,
        *,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        deliver_at_ms: int | None = None,
        delay: float | None = None,
        ttl_ms: int | None = None,
    ) -> None:
        require_type(topic, str, "topic")
        require(topic.isascii(), "the name of a topic has only ASCII characters")
        require_type(partition, int | None, "partition")
        require(partition is None or 0 <= partition < 2**31, "partition is out of range")
        self.topic: str = topic
        """The topic."""
        self.partition: int | None = partition
        """None: the key chooses."""
        self.record: LogRecord = to_wire(value, key, headers, timestamp_ms, deliver_at_ms, delay, ttl_ms)
        """The encoded record."""
        self._added = _trace(topic, self.record)


@dataclass
class _Open:
    append: TransactAppend
    indexes: list[int]
    size: int = 0


def checked_outputs(outputs: object, name: str) -> list[Output]:
    """Returns a copy, in the caller's trace.

    None is refused, since a forgotten `return` would lose the outputs in silence.
    """
    if not isinstance(outputs, list | tuple) or not all(isinstance(it, Output) for it in outputs):
        raise WrongTypeError(f"{name} must be a list of kelda.Output, which may be empty")
    return list(map(_traced, outputs) if _tracing.has_context() else outputs)


def untrace(outputs: list[Output]) -> bool:
    """Replaces outputs by copies without the traces that they were given. Returns whether any had one."""
    if not any(it._added for it in outputs):
        return False
    for index, output in enumerate(outputs):
        plain = outputs[index] = deepcopy(output)
        _tracing.remove(plain.record, plain._added)
        plain._added = []
    return True


def size_of(output: Output) -> int:
    """Returns the bytes that an output counts for."""
    return output.record.ByteSize() + _OVERHEAD_BYTES


def add_appends(request: TransactRequest, outputs: Iterable[Output]) -> list[list[int]]:
    """Joins outputs by topic and partition. Returns the indexes of the outputs of each append."""
    last: dict[tuple[str, int | None], _Open] = {}
    indexes: list[list[int]] = []
    for index, output in enumerate(outputs):
        size, it = size_of(output), last.get((output.topic, output.partition))
        if it is None or it.size + size > _APPEND_BYTES:
            it = _Open(request.appends.add(topic=output.topic, partition=output.partition), [])
            last[output.topic, output.partition] = it
            indexes.append(it.indexes)
        it.append.records.append(output.record)
        it.indexes.append(index)
        it.size += size
    return indexes


async def transact(transport: Transport, request: TransactRequest, outputs: Sequence[Output]) -> Appended:
    """See `Client.transact`."""
    checked = checked_outputs(outputs, "outputs")

    async def attempt() -> tuple[list[list[int]], TransactResponse]:
        del request.appends[:]
        return add_appends(request, checked), await send(transport, request)

    indexes, response = await _tracing.or_untraced(attempt, lambda: untrace(checked))
    if len(response.appends) != len(indexes):
        raise protocol_error("an answer is not about the records that were sent")
    placed = {
        index: receipt
        for own, result in zip(indexes, response.appends, strict=True)
        for index, receipt in zip(own, receipts(result.partitions, len(own)), strict=True)
    }
    return Appended([placed[index] for index in range(len(placed))], response.duplicate)


async def send(transport: Transport, request: TransactRequest) -> TransactResponse:
    """Makes the call. Settled input is refused, so a commit or an ack makes a repeat harmless."""
    require(
        request.ByteSize() <= _REQUEST_BYTES_MAX, "a transaction has at most 16 MiB: write less at a time"
    )
    is_safe = bool(request.idempotency_key or request.commits or request.acks)
    call = transport.call(lambda node: node.transactions.Transact, request, idempotent=is_safe)
    return await explained(call, "transaction")


async def add_job(
    transport: Transport, request: AddJobRequest, record: NewRecord | Value, key: str | None
) -> AddJobResponse:
    """See `Client.add_job`."""
    request.idempotency_key = checked_key(key)
    request.record.CopyFrom(wire_record(record))
    added = _trace(request.topic, request.record)
    return await _tracing.or_untraced(
        lambda: explained(transport.call(lambda node: node.jobs.AddJob, request, idempotent=bool(key))),
        lambda: _tracing.remove(request.record, added),
    )


async def explained(call: Awaitable[T], feature: str = "call") -> T:
    """Says what to do if a node lacks the service of a call."""
    try:
        return await call
    except KeldaError as error:
        if error.code == StatusCode.UNIMPLEMENTED:
            raise ignored_error(feature) from error
        raise


def _traced(output: Output) -> Output:
    """An output has no trace yet if it was made earlier, or on another thread. It may be used again."""
    if any(header.key == "traceparent" for header in output.record.headers):
        return output
    traced = deepcopy(output)
    traced._added = _trace(traced.topic, traced.record)
    return traced


def _trace(topic: str, record: LogRecord) -> list[str]:
    """Returns the names of the headers that it may have added."""
    if not _tracing.has_context():
        return []
    added = _tracing.lacking(record)
    _tracing.end_sends([_tracing.start_send(topic, record)], None, None)
    return added
