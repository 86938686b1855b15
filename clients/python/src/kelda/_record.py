import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeVar

from google.protobuf.message import DecodeError, Message

from kelda.errors import InvalidArgumentError
from kelda.v1.record_pb2 import LogRecord

T = TypeVar("T")
Decoded = TypeVar("Decoded", bound=Message)


@dataclass(slots=True)
class Record:
    """A record that was read.

    `text`, `json` and `protobuf` raise `kelda.errors.InvalidArgumentError` for a tombstone, or a value in
    another format.
    """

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
    epoch: int = field(default=0, compare=False)
    """For a member in LOG mode: a fencing token, which is higher for each later owner. Otherwise 0."""
    last_cause: str | None = field(default=None, compare=False)
    """In a queue: why it comes again: `nacked`, `lease_expired`, `member_lost`, `released` or `redriven`."""

    def text(self) -> str:
        """Returns the value as UTF-8 text."""
        return self._decode(bytes.decode, "UTF-8")

    def json(self) -> Any:
        """Returns the value as decoded JSON."""
        return self._decode(json.loads, "JSON")

    def protobuf(self, kind: type[Decoded]) -> Decoded:
        """Returns the value as a protobuf message of this class."""
        return self._decode(kind.FromString, kind.__name__)

    def _decode(self, decode: Callable[[bytes], T], name: str) -> T:
        try:
            if self.value is None:
                raise ValueError("it is a tombstone")
            return decode(self.value)
        except (ValueError, DecodeError, RecursionError) as error:
            place = f"offset {self.offset} of {self.topic}/{self.partition}"
            raise InvalidArgumentError(f"the value at {place} is no valid {name}: {error}") from error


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
