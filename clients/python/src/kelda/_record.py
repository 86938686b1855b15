from dataclasses import dataclass

from kelda.v1.record_pb2 import LogRecord


@dataclass(slots=True)
class Record:
    """A record that was read."""

    topic: str
    """Its topic."""
    partition: int
    """Its partition."""
    offset: int
    """Its number in the partition."""
    key: bytes | None
    """None means that it has no key, which differs from an empty one."""
    value: bytes | None
    """None is a tombstone."""
    headers: tuple[tuple[str, bytes], ...]
    """Names and values in their order. A name may occur several times."""
    timestamp_ms: int
    """Milliseconds since the Unix epoch: the producer's timestamp, otherwise the time of the append."""
    attempt: int = 1
    """In a queue: how many times it was delivered, this time included. Otherwise 1."""


def to_record(
    wire: LogRecord, topic: str, partition: int, offset: int, append_time_ms: int = 0, attempt: int = 1
) -> Record:
    """Copies a record out of its message."""
    has, headers = wire.HasField, wire.headers
    return Record(
        topic,
        partition,
        offset,
        wire.key if has("key") else None,
        wire.value if has("value") else None,
        tuple([(header.key, header.value) for header in headers]) if headers else (),
        wire.timestamp_ms if has("timestamp_ms") else append_time_ms,
        attempt,
    )
