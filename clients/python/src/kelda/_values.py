"""Turns the arguments of `send` into bytes."""

import json
from collections.abc import Iterable, Iterator, Mapping

from google.protobuf.message import Message

from kelda.errors import InvalidArgumentError
from kelda.errors._base import WrongTypeError

Value = bytes | str | Message | None
Headers = Mapping[str, bytes | str] | Iterable[tuple[str, bytes | str]]


def json_value(value: object) -> bytes:
    """Returns JSON for `Producer.send`; `Record.json` reads it.

    Raises:
        kelda.errors.InvalidArgumentError: JSON cannot hold the value, such as a set or NaN.
    """
    try:
        return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidArgumentError(f"JSON cannot hold the value: {error}") from error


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
        f"{name} must be bytes, str or a protobuf message, not {type(value).__name__}: see kelda.json_value"
    )


def header_pairs(headers: Headers) -> Iterator[tuple[str, bytes | None]]:
    """Encodes headers."""
    for pair in headers.items() if isinstance(headers, Mapping) else headers:
        # These would unpack, too, if they had two items.
        if isinstance(pair, str | Mapping):
            raise WrongTypeError("headers must be a mapping, or pairs of name and value")
        name, value = pair
        yield name, to_bytes(value, "the value of a header")
