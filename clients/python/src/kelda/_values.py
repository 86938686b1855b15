"""Turns the arguments of `send` into a record."""

import json
from collections.abc import Iterable, Iterator, Mapping
from time import time

from google.protobuf.message import Message

from kelda.errors import InvalidArgumentError
from kelda.errors._base import WrongTypeError, require
from kelda.v1.record_pb2 import LogRecord

Value = bytes | str | Message | None
Headers = Mapping[str, bytes | str] | Iterable[tuple[str, bytes | str]]

DELAY_MS_MAX = 366 * 24 * 3600 * 1000


def json_value(value: object) -> bytes:
    """Returns JSON for `Producer.send`; `Record.json` reads it. A topic with a schema refuses JSON.

    Raises:
        kelda.errors.InvalidArgumentError: JSON cannot hold the value, such as a set or NaN.
    """
    try:
        return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidArgumentError(f"JSON cannot hold the value: {error}") from error


def to_wire(
    value: Value,
    key: bytes | str | None,
    headers: Headers | None,
    timestamp_ms: int | None,
    deliver_at_ms: int | None,
    delay: float | None,
    ttl_ms: int | None,
) -> LogRecord:
    """Makes a record."""
    record = LogRecord(key=to_bytes(key, "key"), value=to_bytes(value, "value"))
    if timestamp_ms is not None:
        record.timestamp_ms = timestamp_ms
    if deliver_at_ms is not None:
        require(delay is None, "give delay or deliver_at_ms, not both")
        require(deliver_at_ms - time() * 1000 <= DELAY_MS_MAX, "deliver_at_ms is over 366 days ahead")
        record.deliver_at_ms = deliver_at_ms
    if delay is not None:
        if not hasattr(delay, "__float__"):
            raise WrongTypeError(f"delay must be a number of seconds, not {type(delay).__name__}")
        require(0 <= delay * 1000 <= DELAY_MS_MAX, "delay must be between 0 seconds and 366 days")
        record.deliver_at_ms = int((time() + float(delay)) * 1000)
    if ttl_ms is not None:
        require(ttl_ms > 0, "ttl_ms must be above 0")
        record.ttl_ms = ttl_ms
    if headers is not None:
        for name, content in _header_pairs(headers):
            record.headers.add(key=name, value=content)
    return record


def to_bytes(value: object, name: str) -> bytes | None:
    """Encodes a key or a value."""
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytearray | memoryview):
        return bytes(value)
    if isinstance(value, Message):
        return value.SerializeToString()
    raise WrongTypeError(
        f"{name} must be bytes, str or a protobuf message, not {type(value).__name__}: "
        "use kelda.json_value, or a message of its type if the topic has a schema"
    )


def _header_pairs(headers: Headers) -> Iterator[tuple[str, bytes | None]]:
    for pair in headers.items() if isinstance(headers, Mapping) else headers:
        # These would unpack, too, if they had two items.
        if isinstance(pair, str | Mapping):
            raise WrongTypeError("headers must be a mapping, or pairs of name and value")
        name, value = pair
        yield name, to_bytes(value, "the value of a header")
