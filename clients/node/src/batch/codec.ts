import {
  constants,
  gunzipSync,
  gzipSync,
  type Zlib,
  zstdCompressSync,
  zstdDecompressSync,
} from "node:zlib";
import { create, fromBinary } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { crc32c } from "@node-rs/crc32";
import { compressFrameSync, decompressFrameSync } from "lz4-napi";
import { check, oneOf } from "../check/options.js";
import { checkedRecord } from "../check/record.js";
import { KeldaError, messageOf } from "../errors.js";
import {
  type LogRecord,
  type RecordBatch,
  RecordBatchSchema,
  RecordSetSchema,
  Compression as Wire,
} from "../gen/kelda/v1/record_pb.js";
import type { NewRecord } from "../record.js";
import { lz4ContentSize, zstdContentSize } from "./frames.js";
import { RecordSetWriter, recordSize } from "./writer.js";

const DECOMPRESSED_BYTES_MAX = 16 << 20;
const RECORDS_MAX = 65_536;

/** The compression of a batch. */
export type Compression = "none" | "lz4" | "zstd" | "gzip";

const COMPRESSORS: Record<Compression, [Wire, (bytes: Buffer) => Uint8Array]> = {
  none: [Wire.NONE, (bytes) => bytes],
  lz4: [Wire.LZ4, (bytes) => compressFrameSync(bytes)],
  zstd: [Wire.ZSTD, (bytes) => zstdCompressSync(bytes)],
  gzip: [Wire.GZIP, (bytes) => gzipSync(bytes)],
};

export const COMPRESSION = oneOf(Object.keys(COMPRESSORS));

/**
 * Packs records into a batch. A producer does this by itself.
 *
 * @throws KeldaError INVALID_ARGUMENT for a malformed record.
 */
export async function packBatch(
  records: Iterable<NewRecord>,
  compression: Compression = "none",
): Promise<RecordBatch> {
  check("records", records, ["iterable", (it) => Symbol.iterator in Object(it)]);
  check("compression", compression, COMPRESSION);
  const writer = new RecordSetWriter();
  for (const given of records) {
    const record = checkedRecord(given);
    writer.add(record, recordSize(record));
  }
  return pack(writer.finish(), writer.count, compression);
}

/**
 * Unpacks a batch. A reader does this by itself.
 *
 * @throws KeldaError DATA_LOSS if the batch is damaged, or has more than 16 MiB of content.
 */
export async function unpackBatch(batch: RecordBatch): Promise<LogRecord[]> {
  return unpack(batch);
}

export function pack(recordSet: Uint8Array, recordCount: number, name: Compression): RecordBatch {
  const [compression, compress] = COMPRESSORS[name];
  const records = compress(asBuffer(recordSet));
  return create(RecordBatchSchema, { compression, recordCount, records, crc32c: crc32c(records) });
}

export function unpack(batch: RecordBatch): LogRecord[] {
  try {
    if (crc32c(batch.records) !== batch.crc32c) throw new Error("its checksum differs");
    const content = decompress(batch.compression, asBuffer(batch.records));
    // Views of a plain array are cheaper than those of a Buffer, and alike for all compressions.
    const plain = new Uint8Array(content.buffer, content.byteOffset, content.length);
    checkCount(plain, batch.recordCount);
    return fromBinary(RecordSetSchema, plain, { readUnknownFields: false }).records;
  } catch (cause) {
    throw new KeldaError("DATA_LOSS", `a batch cannot be unpacked: ${messageOf(cause)}`, { cause });
  }
}

/** It comes before the decoding: two bytes are enough for a record, which then takes a hundred. */
function checkCount(recordSet: Uint8Array, claimed: number): void {
  if (claimed < 1 || claimed > RECORDS_MAX) throw new Error(`it claims ${claimed} records`);
  const reader = new BinaryReader(recordSet);
  let count = 0;
  while (reader.pos < reader.len && count <= claimed) {
    const [field, wireType] = reader.tag();
    reader.skip(wireType, field);
    if (field === RecordSetSchema.field.records.number) count++;
  }
  if (count !== claimed) throw new Error(`it does not have the ${claimed} records that it claims`);
}

function decompress(compression: Wire, bytes: Buffer): Uint8Array {
  switch (compression) {
    case Wire.UNSPECIFIED:
    case Wire.NONE:
      checkSize(bytes.length);
      return bytes;
    case Wire.LZ4:
      checkSize(lz4ContentSize(bytes));
      return decompressFrameSync(bytes);
    case Wire.ZSTD:
      return decompressZstd(bytes);
    case Wire.GZIP:
      return gunzipSync(bytes, { maxOutputLength: DECOMPRESSED_BYTES_MAX });
    default:
      throw new Error(`compression ${compression} is unknown`);
  }
}

function decompressZstd(frame: Buffer): Uint8Array {
  const size = zstdContentSize(frame) ?? constants.Z_DEFAULT_CHUNK;
  checkSize(size);
  const { buffer, engine } = zstdDecompressSync(frame, {
    // Records are views of the chunk, so it should fit them. A full one would get a successor.
    chunkSize: Math.max(size + 1, constants.Z_MIN_CHUNK),
    maxOutputLength: DECOMPRESSED_BYTES_MAX,
    info: true,
  }) as unknown as { buffer: Buffer; engine: Zlib };
  // The first releases of Node 26 ignore the option `rejectGarbageAfterEnd`.
  if (engine.bytesWritten !== frame.length) throw new Error("bytes follow its Zstandard frame");
  return buffer;
}

function checkSize(size: number): void {
  if (size > DECOMPRESSED_BYTES_MAX) throw new Error(`its content has ${size} bytes`);
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
