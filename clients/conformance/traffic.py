"""Decodes the gRPC messages that clients have sent through a proxy."""

from collections.abc import Iterator
from typing import Any

from proxy import DATA_FRAME, Proxy
from wire import fields

# The first value of each field, by its number.
Message = dict[int, Any]

# Cases of ProduceStreamRequest and SubscribeRequest.
HELLO, APPEND, CREDIT, SETTLE = 1, 2, 2, 4
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def sent(proxy: Proxy, name: str, kind: int) -> list[Message]:
    """The messages of one kind, on all streams whose hello is for this topic or consumer group."""
    found = []
    for link in proxy.links:
        for body in _bodies(bytes(link.requests)):
            messages = list(_messages(body))
            if messages and _greets(messages[0], name):
                found += [fields(it[kind]) for it in messages if kind in it]
    return found


def _greets(message: Message, name: str) -> bool:
    # In a unary call, the field of the hello may hold anything.
    try:
        return bool(fields(message[HELLO])[1] == name.encode())
    except LookupError, TypeError:
        return False


def _bodies(connection: bytes) -> list[bytearray]:
    bodies: dict[bytes, bytearray] = {}
    at = len(PREFACE)
    while len(head := connection[at : at + 9]) == 9:
        end = at + 9 + int.from_bytes(head[:3], "big")
        if head[3] == DATA_FRAME:
            bodies.setdefault(head[5:], bytearray()).extend(connection[at + 9 : end])
        at = end
    return list(bodies.values())


def _messages(body: bytearray) -> Iterator[Message]:
    at = 0
    while (end := at + 5 + int.from_bytes(body[at + 1 : at + 5], "big")) <= len(body):
        yield fields(bytes(body[at + 5 : end]))
        at = end
