"""One produce without a session, so that it can have an idempotency key or an expected offset."""

from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass

from google.protobuf.message import Message

from kelda import _tracing
from kelda._net.transport import Transport
from kelda._producer.delivery import Receipt
from kelda._values import Headers, Value, to_wire
from kelda.errors._base import WrongTypeError, protocol_error, require, require_type
from kelda.v1.produce_service_pb2 import PartitionAck, ProduceRequest
from kelda.v1.record_pb2 import LogRecord

_KEY_BYTES_MAX = 255


@dataclass(frozen=True)
class NewRecord:
    """A record for `Client.append`. Its fields are the arguments of `Producer.send`."""

    value: Value
    _: KW_ONLY
    key: bytes | str | None = None
    headers: Headers | None = None
    timestamp_ms: int | None = None
    deliver_at_ms: int | None = None
    delay: float | None = None
    ttl_ms: int | None = None


@dataclass(frozen=True)
class Appended:
    """The result of `Client.append` or `Client.transact`."""

    receipts: list[Receipt]
    """One for each record, in their order."""
    duplicate: bool
    """Whether an earlier attempt with the idempotency key has stored all of them."""


async def append(
    transport: Transport,
    topic: str,
    records: Iterable[NewRecord | Value],
    partition: int | None,
    idempotency_key: str | None,
    expected_offset: int | None,
) -> Appended:
    """See `Client.append`."""
    request = _request(topic, partition, idempotency_key, expected_offset)
    if isinstance(records, str | bytes | bytearray | Mapping | Message | NewRecord):
        raise WrongTypeError(f"records must be a list, not {type(records).__name__}")
    wires = request.record_set.records
    wires.extend([wire_record(record) for record in records])
    require(bool(wires), "give at least one record")
    is_traced = _tracing.has_sdk() or _tracing.has_context()
    added = [_tracing.lacking(wire) for wire in wires] if is_traced else []
    spans = [_tracing.start_send(topic, wire) for wire in wires] if is_traced else []
    try:
        is_keyed = idempotency_key is not None
        response = await _tracing.or_untraced(
            lambda: transport.call(lambda node: node.produce.Produce, request, idempotent=is_keyed),
            lambda: sum(map(_tracing.remove, wires, added, strict=False)) > 0,
        )
    except BaseException as error:
        _tracing.end_sends(spans, partition, error)
        raise
    _tracing.end_sends(spans, partition, None)
    shares = response.partitions
    return Appended(receipts(shares, len(wires)), all(share.duplicate for share in shares))


def _request(topic: str, partition: int | None, key: str | None, offset: int | None) -> ProduceRequest:
    require_type(topic, str, "topic")
    require_type(partition, int | None, "partition")
    require_type(offset, int | None, "expected_offset")
    require(partition is None or 0 <= partition < 2**31, "partition is out of range")
    require(offset is None or 0 <= offset < 2**63, "expected_offset is out of range")
    require(offset is None or partition is not None, "expected_offset needs a partition")
    return ProduceRequest(
        topic=topic, partition=partition, idempotency_key=checked_key(key), expected_offset=offset
    )


def checked_key(key: str | None) -> str:
    """Returns the field for an idempotency key. An empty one would protect nothing."""
    require_type(key, str | None, "idempotency_key")
    is_key = key is None or 0 < len(key.encode()) <= _KEY_BYTES_MAX
    require(is_key, f"idempotency_key must have 1 to {_KEY_BYTES_MAX} bytes")
    return key or ""


def wire_record(record: NewRecord | Value) -> LogRecord:
    """Encodes a record or a value."""
    it = record if isinstance(record, NewRecord) else NewRecord(record)
    return to_wire(it.value, it.key, it.headers, it.timestamp_ms, it.deliver_at_ms, it.delay, it.ttl_ms)


def receipts(shares: Iterable[PartitionAck], count: int) -> list[Receipt]:
    """Gives each record its place in the share of its partition."""
    placed = {
        index: Receipt(share.partition, offset if share.HasField("base_offset") else -1)
        for share in shares
        for offset, index in enumerate(share.record_indexes or range(share.record_count), share.base_offset)
    }
    if placed.keys() != set(range(count)):
        raise protocol_error("an answer is not about the records that were sent")
    return [placed[index] for index in range(count)]
