"""Enough of protobuf and gRPC-Web to give a broker bytes that no client under test has touched."""

import asyncio
import base64
import urllib.request

from checks import PATIENCE_SECONDS

COMPRESSIONS = {"none": 1, "lz4": 2, "zstd": 3, "gzip": 4}
_HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def b64(data):
    return None if data is None else base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def unb64(text):
    return None if text is None else base64.b64decode(text)


def varint(number):
    number &= 2**64 - 1
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    """A field with a number, a text or bytes; nothing for None."""
    if value is None:
        return b""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def fields(message):
    """The first value of each field, by its number."""
    found, at = {}, 0

    def number():
        nonlocal at
        value = shift = 0
        while True:
            value, shift, at = value | (message[at] & 127) << shift, shift + 7, at + 1
            if message[at - 1] < 128:
                return value

    while at < len(message):
        tag = number()
        if tag & 7 == 0:
            found.setdefault(tag >> 3, number())
        else:
            length = number() if tag & 7 == 2 else {1: 8, 5: 4}[tag & 7]
            found.setdefault(tag >> 3, message[at : at + length])
            at += length
    return found


def log_record(record):
    """Encodes a record of the driver's protocol."""
    headers = (field(3, field(1, it["key"]) + field(2, unb64(it["value"]) or None)) for it in record.get("headers", []))
    key, value = field(1, unb64(record.get("key"))), field(2, unb64(record.get("value")))
    return key + value + b"".join(headers) + field(4, record.get("timestamp_ms"))


def record_set(records):
    return b"".join(field(1, log_record(record)) for record in records)


def call_blocking(address, method, message):
    """Returns the response or None, and the trailers."""
    request = urllib.request.Request(
        f"http://{address}/kelda.v1.{method}",
        len(message).to_bytes(5, "big") + message,
        {"content-type": "application/grpc-web+proto"},
    )
    with _HTTP.open(request, timeout=PATIENCE_SECONDS) as answer:
        trailers, body, response = {name.lower(): value for name, value in answer.headers.items()}, answer.read(), None
    while body:
        end = 5 + int.from_bytes(body[1:5], "big")
        if body[0] == 0:
            response = body[5:end]
        else:
            lines = (line.partition(":") for line in body[5:end].decode().splitlines())
            trailers.update((name, value.strip()) for name, _, value in lines)
        body = body[end:]
    return response, trailers


async def call(address, method, message):
    return await asyncio.to_thread(call_blocking, address, method, message)
