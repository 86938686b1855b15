"""Packed batches and the partitioner, for programs that use the stubs of `kelda.v1` themselves."""

import gzip
import struct
import zlib
from collections.abc import Sequence
from compression import zstd
from typing import Any, Literal

import google_crc32c
import lz4.frame
from google.protobuf.message import DecodeError

from kelda.errors import DataLossError
from kelda.v1 import record_pb2
from kelda.v1.record_pb2 import LogRecord, RecordBatch, RecordSet

__all__ = ["Compression", "pack", "partition_for", "unpack"]

Compression = Literal["none", "lz4", "zstd", "gzip"]
"""How a batch is compressed."""

_DECOMPRESSED_BYTES_MAX = 16 << 20
_ZSTD_WINDOW_LOG_MAX = 27  # 128 MiB


def pack(records: bytes, count: int, compression: Compression = "none") -> RecordBatch:
    """Makes a batch of an encoded `RecordSet` that holds `count` records."""
    kind = record_pb2.Compression.Value(f"COMPRESSION_{compression.upper()}")
    if compression == "lz4":
        records = lz4.frame.compress(records)
    elif compression == "zstd":
        records = zstd.compress(records)
    elif compression == "gzip":
        records = gzip.compress(records, compresslevel=6, mtime=0)
    return RecordBatch(
        compression=kind, record_count=count, crc32c=google_crc32c.value(records), records=records
    )


def unpack(batch: RecordBatch) -> Sequence[LogRecord]:
    """Returns the records of a batch.

    Raises:
        kelda.errors.DataLossError: The checksum or the count is wrong, the bytes cannot be decoded, or they
            decompress to more than 16 MiB.
    """
    data = batch.records
    if google_crc32c.value(data) != batch.crc32c:
        raise DataLossError("the checksum of a batch does not match its bytes")
    try:
        records = RecordSet.FromString(_decompress(data, batch.compression)).records
    # lz4 raises RuntimeError.
    except (DecodeError, RuntimeError, zlib.error, zstd.ZstdError) as error:
        raise DataLossError(f"a batch cannot be unpacked: {error}") from error
    if not records or len(records) != batch.record_count:
        raise DataLossError(f"a batch has {len(records)} records, but its count is {batch.record_count}")
    return records


def _decompress(data: bytes, compression: int) -> bytes:
    if compression in (record_pb2.COMPRESSION_UNSPECIFIED, record_pb2.COMPRESSION_NONE):
        return data
    if compression == record_pb2.COMPRESSION_ZSTD:
        options: dict[int, int] = {zstd.DecompressionParameter.window_log_max: _ZSTD_WINDOW_LOG_MAX}
        decoder: Any = zstd.ZstdDecompressor(options=options)
    elif compression == record_pb2.COMPRESSION_LZ4:
        decoder = lz4.frame.LZ4FrameDecompressor()
    elif compression == record_pb2.COMPRESSION_GZIP:
        decoder = zlib.decompressobj(wbits=16 + zlib.MAX_WBITS)
    else:
        raise DataLossError(f"a batch has the unknown compression {compression}: update the client")
    plain: bytes = decoder.decompress(data, _DECOMPRESSED_BYTES_MAX + 1)
    if len(plain) > _DECOMPRESSED_BYTES_MAX:
        raise DataLossError("a batch decompresses to more than 16 MiB")
    if not decoder.eof or decoder.unused_data:
        raise DataLossError("a batch does not hold exactly one compressed frame")
    return plain


def partition_for(key: bytes, partition_count: int) -> int:
    """Returns the partition of a key, as the broker and Kafka's default partitioner choose it: murmur2."""
    factor, mask = 0x5BD1E995, 0xFFFFFFFF
    words, rest = divmod(len(key), 4)
    state = 0x9747B28C ^ len(key)
    word: int
    for word in struct.unpack_from(f"<{words}I", key):
        mixed = word * factor & mask
        state = (state * factor ^ (mixed ^ mixed >> 24) * factor) & mask
    if rest:
        state = (state ^ int.from_bytes(key[-rest:], "little")) * factor & mask
    state = (state ^ state >> 13) * factor & mask
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partition_count
