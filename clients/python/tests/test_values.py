from compression import zstd
from datetime import UTC, datetime

import google_crc32c
import pytest
from broker import status
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from kelda import KeldaError, Position, batch, errors
from kelda._net.backoff import Backoff
from kelda._position import start_position
from kelda.v1.errors_pb2 import ErrorReason
from kelda.v1.record_pb2 import COMPRESSION_ZSTD, LogRecord, RecordBatch, RecordSet

RECORDS = [LogRecord(key=b"", value=b"v" * 300), LogRecord(timestamp_ms=0)]
ENCODED = RecordSet(records=RECORDS).SerializeToString()
every_compression = pytest.mark.parametrize("compression", ["none", "lz4", "zstd", "gzip"])


def with_bytes(packed: RecordBatch, data: bytes) -> RecordBatch:
    packed.records, packed.crc32c = data, google_crc32c.value(data)
    return packed


@every_compression
def test_a_packed_batch_unpacks(compression: batch.Compression) -> None:
    assert list(batch.unpack(batch.pack(ENCODED, 2, compression))) == RECORDS


@every_compression
def test_damaged_batches_are_refused(compression: batch.Compression) -> None:
    checksum, count, short, long = (batch.pack(ENCODED, 2, compression) for _ in range(4))
    checksum.crc32c ^= 1
    count.record_count = 3
    for damaged in (
        checksum,
        count,
        with_bytes(short, short.records[:-1]),
        with_bytes(long, long.records + b"x"),
    ):
        with pytest.raises(errors.DataLossError):
            batch.unpack(damaged)


def test_decompression_is_bounded() -> None:
    large = RecordSet(records=[LogRecord(value=bytes(16 << 20))]).SerializeToString()
    undeclared = zstd.compress(large, options={zstd.CompressionParameter.content_size_flag: False})
    bombs = [batch.pack(large, 1, "lz4"), batch.pack(large, 1, "zstd"), batch.pack(large, 1, "gzip")]
    for bomb in *bombs, with_bytes(RecordBatch(compression=COMPRESSION_ZSTD, record_count=1), undeclared):
        with pytest.raises(errors.DataLossError):
            batch.unpack(bomb)


@pytest.mark.parametrize(
    ("key", "murmur2"), [(b"21", -973932308), (b"foobar", -790332482), (b"abc", 479470107), (b"", 275646681)]
)
def test_keys_hash_as_in_kafka(key: bytes, murmur2: int) -> None:
    assert batch.partition_for(key, 2**31) == murmur2 & 0x7FFFFFFF


def test_a_position_is_text() -> None:
    assert Position.parse("7:0=120,1=88") == Position(7, {0: 120, 1: 88})
    assert str(Position(7, {10: 1, 2: 0})) == "7:2=0,10=1"


@pytest.mark.parametrize("text", ["", "7", "7:0", "7:0=-1", "7:0=1,", "7:0=1,0=2", "7:0=1\n", f"7:0={2**63}"])
def test_other_text_is_no_position(text: str) -> None:
    with pytest.raises(errors.InvalidArgumentError):
        Position.parse(text)


def test_a_start_time_is_exact() -> None:
    assert start_position(datetime(2001, 9, 9, 1, 46, 40, 1000, UTC)).timestamp_ms == 10**12 + 1


def test_every_reason_has_a_class() -> None:
    reasons = {f"ERROR_REASON_{getattr(errors, name).reason}" for name in errors.__all__}
    assert reasons >= set(ErrorReason.keys()[1:])


def test_a_status_becomes_the_class_of_its_reason() -> None:
    error = KeldaError.from_status(status(errors.QuotaExceededError, retry_after=3))
    assert isinstance(error, errors.QuotaExceededError)
    assert (error.retryable, error.retry_after, error.metadata) == (True, 3, {"topic": "t"})


@pytest.mark.parametrize(("code", "retryable"), [(14, True), (8, True), (4, True), (9, False), (99, False)])
def test_an_unknown_reason_goes_by_its_code(code: int, retryable: bool) -> None:
    unknown = Status(code=code)
    unknown.details.add().Pack(ErrorInfo(domain="kelda", reason="NEW"))
    error = KeldaError.from_status(unknown)
    assert (type(error), error.reason, error.retryable) == (KeldaError, "NEW", retryable)


def test_pauses_keep_between_the_retry_delay_and_the_deadline() -> None:
    backoff, error = Backoff(), KeldaError.from_status(status(errors.OverloadedError, retry_after=1))
    assert all(1 <= (backoff.pause(error, 2.5) or 0) < 2.5 for _ in range(100))
    assert backoff.pause(error, 0.9) is None
    assert backoff.pause(errors.UnknownTopicError("final"), 60) is None
