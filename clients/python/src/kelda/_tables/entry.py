from dataclasses import dataclass, fields

from kelda._record import Record
from kelda.errors._base import require_type
from kelda.v1.table_service_pb2 import KeyEntry


@dataclass(slots=True, repr=False)
class Entry(Record):
    """A record of a key. That of a deletion has no value."""

    key: bytes
    """Its key."""
    expire_time_ms: int | None = None
    """When its time to live ends, since the Unix epoch. None: it has none."""
    expired: bool = False
    """Whether it is the deletion that has ended a time to live."""

    @property
    def revision(self) -> int:
        """Its offset, for `if_revision`. The revisions of a key rise, but are not consecutive; 0 is one."""
        return self.offset

    def __repr__(self) -> str:
        shown = ", ".join(f"{it.name}={getattr(self, it.name)!r}" for it in fields(self) if it.repr)
        return f"Entry(revision={self.revision}, {shown})"


@dataclass(frozen=True)
class Current:
    """With the entries before this event, a watch has all that was written before it began."""


def to_entry(wire: KeyEntry, topic: str) -> Entry:
    """Copies an entry out of its message."""
    return Entry(
        topic,
        wire.partition,
        wire.revision,
        wire.key,
        wire.value if wire.HasField("value") else None,
        tuple((header.key, header.value) for header in wire.headers),
        wire.timestamp_ms,
        expire_time_ms=wire.expire_time_ms if wire.HasField("expire_time_ms") else None,
        expired=wire.expired,
    )


def to_key(key: bytes | str, name: str = "key") -> bytes:
    """Encodes a key or a prefix."""
    require_type(key, bytes | bytearray | memoryview | str, name)
    return key.encode() if isinstance(key, str) else bytes(key)
