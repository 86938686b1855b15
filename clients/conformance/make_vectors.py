"""Writes the vectors that are not written by hand: python3 -B clients/conformance/make_vectors.py ADDRESS

It needs a fresh broker at ADDRESS, and lz4, zstd and gzip. No client has a part in the expected values: they come from Kafka's
tests, from those three tools, and from the broker, which also must take each good batch and refuse each bad one.
"""

import json
import os
import random
import subprocess
import sys

import wire
from records import record
from scenarios.vectors import CODES, HERE, error_info, status
from wire import b64, field, unb64

# From UtilsTest.testMurmur2 of Apache Kafka.
KAFKA = {
    "21": -973932308,
    "foobar": -790332482,
    "a-little-bit-long-string": -985981536,
    "a-little-bit-longer-string": -1486304829,
    "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8": -58897971,
    "abc": 479470107,
}
HEADERS = [{"key": key, "value": b64(data)} for key, data in [("a", "1"), ("größe", b"\xff\x00"), ("a", "2"), ("empty", "")]]
RECORDS = [
    record("value", key="key"),
    record("no key"),
    record("an empty key", key=""),
    record(None, key="a tombstone"),
    record("", key="an empty value"),
    record(None),
    record(bytes(range(256)), key=b"\x00\x80\xff", headers=HEADERS, timestamp_ms=1_700_000_000_123),
    record("the epoch", timestamp_ms=0),
]
FORMS = {
    "lz4": [[], ["-B4", "-BD"], ["-B4", "-BX", "--no-frame-crc"], ["-9", "--content-size", "FILE"]],
    "zstd": [[], ["-19", "FILE"], ["--no-check"], ["--long=27"]],
    "gzip": [["-n"], ["-9", "--name", "FILE"]],
}


def call(method, request):
    """Returns the response, and the encoded status of an error."""
    response, trailers = wire.call_blocking(sys.argv[1], method, request)
    return response, None if trailers["grpc-status"] == "0" else unb64(trailers["grpc-status-details-bin"] + "==")


def create_topic(name, partitions):
    assert call("TopicService/CreateTopic", field(1, name) + field(2, partitions))[0], "the broker is not fresh"


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def batch(name, compression, count, data, crc=None, **expected):
    checksum = (crc32c(data) if crc is None else crc).to_bytes(4, "little")
    encoded = field(1, compression) + field(2, count) + b"\x1d" + checksum + field(4, data)
    _, error = call("ProduceService/Produce", field(1, "batches") + field(4, encoded))
    assert bool(error) != bool(expected), f"the broker disagrees about '{name}': {error}"
    return {"name": name, "batch": b64(encoded), **(expected or {"broker": decoded(error)["reason"]})}


def compress(tool, data, options=()):
    """A tool knows the size of a FILE in advance, but not that of its stdin."""
    path = HERE / "records"
    path.write_bytes(data)
    # gzip stores this time.
    os.utime(path, (1, 1))
    try:
        command = [tool, "-c", *(path.name if it == "FILE" else it for it in options)]
        return subprocess.run(command, input=data, cwd=HERE, capture_output=True, check=True).stdout
    finally:
        path.unlink()


def partitioner():
    for key, hashed in KAFKA.items():
        for count in (1, 1000, 9973):
            yield {"key": b64(key), "partitions": count, "partition": (hashed & 0x7FFFFFFF) % count, "source": "Kafka"}
    for count in (3, 31):
        create_topic(f"keys{count}", count)
        for length in [*range(14), 255]:
            key = bytes(random.Random(length).choices(range(128, 256), k=length))
            response, _ = call("ProduceService/Produce", field(1, f"keys{count}") + field(3, wire.record_set([record("", key)])))
            yield {
                "key": b64(key),
                "partitions": count,
                "partition": wire.fields(wire.fields(response)[1]).get(1, 0),
                "source": "broker",
            }


def batches():
    data, count = wire.record_set(RECORDS), len(RECORDS)
    yield batch("all kinds of records", 1, count, data, records=RECORDS)
    yield batch("compression unspecified", None, count, data, records=RECORDS)
    yield batch("fields in another order", 1, 1, field(1, field(2, "value") + field(1, "key")), records=RECORDS[:1])
    yield batch("a record with a ttl", 1, 1, field(1, wire.log_record(RECORDS[0]) + field(6, 5000)), records=RECORDS[:1])
    yield batch("a wrong checksum", 1, count, data, crc=crc32c(data) ^ 1)
    yield batch("a damaged value", 1, count, data.replace(b"no key", b"no kez"), crc=crc32c(data))
    yield batch("fewer records than counted", 1, count + 1, data)
    yield batch("more records than counted", 1, count - 1, data)
    yield batch("a truncated record", 1, count, data[:-3])
    yield batch("a value longer than its record", 1, 2, field(1, b"\x12\x05ab") + wire.record_set(RECORDS[:1]))
    yield batch("a record that claims 2 GiB", 1, 1, b"\x0a" + wire.varint(2**31 - 1) + b"short")
    yield batch("an unknown compression", 99, count, data)


def compression():
    # More than one block of each format.
    records, times = [*RECORDS, record("long " * 400)], 70
    data, count = wire.record_set(records * times), len(records) * times
    bomb = wire.record_set([record(bytes(1_000_000))] * 17)
    for tool, forms in FORMS.items():
        number, frame = wire.COMPRESSIONS[tool], compress(tool, data)
        for options in forms:
            yield batch(" ".join([tool, *options]), number, count, compress(tool, data, options), records=records, times=times)
        yield batch(f"{tool}: half a frame", number, count, frame[: len(frame) // 2])
        yield batch(f"{tool}: not a frame", number, len(RECORDS), wire.record_set(RECORDS))
        yield batch(f"{tool}: the checksum of the uncompressed bytes", number, count, frame, crc=crc32c(data))
        yield batch(f"{tool}: a bomb of good records, above 16 MiB", number, 17, compress(tool, bomb))
    yield batch("zstd: a bomb that says its size", 3, 17, compress("zstd", bomb, ["FILE"]))


def decoded(encoded):
    """Only for statuses with an ErrorInfo, which the broker puts first."""
    head = wire.fields(encoded)
    info = wire.fields(wire.fields(head[3])[2])
    return {"code": CODES[head[1]], "reason": info[1].decode(), "message": head[2].decode()}


def errors():
    def vector(name, encoded, **error):
        return {"name": name, "status": b64(encoded), "error": error}

    for name, method, request, metadata in [
        ("an unknown topic", "TopicService/GetTopic", field(1, "missing"), {"topic": "missing"}),
        ("a bad field", "ConsumeService/Fetch", field(1, "keys3") + field(4, -1), {"fields": "wait_ms_max"}),
    ]:
        encoded = call(method, request)[1]
        yield vector(f"from the broker: {name}", encoded, **decoded(encoded), retryable=False, metadata=metadata)
    metadata, code = {"subject": "topic/größe", "kind": "requests"}, "RESOURCE_EXHAUSTED"
    details = (
        ("FutureDetail", b"\xff\xff"),
        ("RetryInfo", field(1, field(1, 2) + field(2, 500_000_000))),
        error_info("QUOTA_EXCEEDED", **metadata),
    )
    expected = {"code": code, "reason": "QUOTA_EXCEEDED", "retryable": True, "metadata": metadata, "retry_after_ms": 2500}
    yield vector("RetryInfo after an unknown detail", status(code, *details), **expected)
    yield vector("a damaged ErrorInfo", status("UNAVAILABLE", ("ErrorInfo", b"\x0a\x7f")), code="UNAVAILABLE", retryable=True)
    for code in CODES[1:]:
        retryable = code in ("UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED")
        # gRPC libraries also report a broken stream with these, so a client may retry them.
        if code not in ("CANCELLED", "UNKNOWN", "INTERNAL"):
            yield vector(f"{code} without details", status(code), code=code, retryable=retryable, message="it went wrong")
        yield vector(
            f"{code} with a new reason",
            status(code, error_info("NEW_REASON")),
            code=code,
            reason="NEW_REASON",
            retryable=retryable,
        )


assert crc32c(b"123456789") == 0xE3069283, "the check value of CRC-32C"
create_topic("batches", 1)
for make in (partitioner, batches, compression, errors):
    lines = ",\n".join(json.dumps(it, ensure_ascii=False) for it in make())
    (HERE / f"vectors/{make.__name__}.json").write_text(f"[\n{lines}\n]\n", encoding="utf-8")
