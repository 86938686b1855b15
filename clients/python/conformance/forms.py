"""The JSON forms of the driver's protocol."""

from base64 import b64decode, b64encode
from typing import Any

import kelda
from kelda.v1.record_pb2 import LogRecord

Json = dict[str, Any]


def decode(text: str | None) -> bytes | None:
    return None if text is None else b64decode(text)


def encode(data: bytes | None) -> str | None:
    return None if data is None else b64encode(data).decode()


def options(request: Json, *names: str) -> Json:
    """Returns the given fields as arguments: `linger_ms` becomes `linger`, in seconds."""
    given = {name: request[name] for name in names if request.get(name) is not None}
    return {name.removesuffix("_ms"): it / 1000 if name.endswith("_ms") else it for name, it in given.items()}


def headers_of(record: Json) -> list[tuple[str, bytes]]:
    return [(header["key"], decode(header.get("value")) or b"") for header in record.get("headers") or ()]


def schedule_of(record: Json) -> Json:
    return {"deliver_at_ms": record.get("deliver_at_ms"), **options(record, "delay_ms")}


def outputs_of(request: Json) -> list[kelda.Output]:
    return [
        kelda.Output(
            it["topic"],
            decode(it["value"]),
            key=decode(it["key"]),
            headers=headers_of(it),
            partition=it.get("partition"),
        )
        for it in request.get("outputs", ())
    ]


def show_record(record: kelda.Record) -> Json:
    return {
        "key": encode(record.key),
        "value": encode(record.value),
        "headers": [{"key": key, "value": encode(value)} for key, value in record.headers],
        "timestamp_ms": record.timestamp_ms,
        "partition": record.partition,
        "offset": record.offset,
    }


def show_wire(record: LogRecord) -> Json:
    return {
        "key": encode(record.key) if record.HasField("key") else None,
        "value": encode(record.value) if record.HasField("value") else None,
        "headers": [{"key": header.key, "value": encode(header.value)} for header in record.headers],
        "timestamp_ms": record.timestamp_ms if record.HasField("timestamp_ms") else None,
    }


def show_error(error: Exception) -> Json:
    if not isinstance(error, kelda.KeldaError):
        return {"code": "UNKNOWN", "retryable": False, "message": repr(error)}
    return {
        "code": error.code.name,
        "reason": error.reason,
        "metadata": dict(error.metadata),
        "retry_after_ms": None if error.retry_after is None else round(error.retry_after * 1000),
        "retryable": error.retryable,
        "message": str(error),
        "revision": error.revision if isinstance(error, kelda.errors.RevisionMismatchError) else None,
        "violation": vars(error.violation) if isinstance(error, kelda.errors.InvalidRecordError) else None,
    }


def show_gap(gap: kelda.Gap) -> Json:
    shown = {"partition": gap.partition, "from_offset": gap.from_offset, "to_offset": gap.to_offset}
    return {**shown, "deletions_missed": True} if gap.deletions_missed else shown
