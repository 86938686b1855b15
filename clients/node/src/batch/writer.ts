import { invalid } from "../errors.js";
import type { Bytes, NewRecord } from "../record.js";

const HEADER_KEY_BYTES_MAX = 255;

/** The tags of `RecordSet`, `LogRecord` and `Header` in record.proto. */
const TAG = {
  record: 0x0a,
  key: 0x0a,
  value: 0x12,
  header: 0x1a,
  timestampMs: 0x20,
  deliverAtMs: 0x28,
  ttlMs: 0x30,
} as const;

/** Returns the encoded size of a checked record. It throws if the broker would refuse a field. */
export function recordSize(record: NewRecord): number {
  let size = fieldSize(record.key) + fieldSize(record.value);
  for (const { key, value } of record.headers ?? []) {
    if (byteLength(key) > HEADER_KEY_BYTES_MAX) {
      throw invalid(
        `the key of a header must be a string of at most ${HEADER_KEY_BYTES_MAX} bytes`,
      );
    }
    size += framedSize(fieldSize(key) + fieldSize(value));
  }
  if (record.ttlMs !== undefined && record.ttlMs <= 0) throw invalid("ttlMs must be above 0");
  return (
    size + timeSize(record.timestampMs) + timeSize(record.deliverAtMs) + timeSize(record.ttlMs)
  );
}

/** Adds the tag and the length of a field to its size. */
export function framedSize(size: number): number {
  return 1 + varintSize(size) + size;
}

/** Encodes records straight into one RecordSet, without a message and a buffer for each. */
export class RecordSetWriter {
  count = 0;
  size = 0;
  #buffer: Buffer;

  /** The buffer starts with `capacity` bytes, and grows as needed. */
  constructor(capacity = 0) {
    this.#buffer = Buffer.allocUnsafe(capacity);
  }

  /** Adds a record whose {@link recordSize} is `size`. */
  add(record: NewRecord, size: number): void {
    this.#reserve(framedSize(size));
    this.#number(TAG.record, size);
    this.#bytes(TAG.key, record.key);
    this.#bytes(TAG.value, record.value);
    for (const { key, value } of record.headers ?? []) {
      this.#number(TAG.header, fieldSize(key) + fieldSize(value));
      this.#bytes(TAG.key, key);
      this.#bytes(TAG.value, value);
    }
    this.#number(TAG.timestampMs, record.timestampMs);
    this.#number(TAG.deliverAtMs, record.deliverAtMs);
    this.#number(TAG.ttlMs, record.ttlMs);
    this.count++;
  }

  /** Hands the bytes over. `count` and `size` stay. */
  finish(): Uint8Array {
    const bytes = this.#buffer.subarray(0, this.size);
    this.#buffer = Buffer.alloc(0);
    return bytes;
  }

  #reserve(more: number): void {
    if (this.size + more <= this.#buffer.length) return;
    const grown = Buffer.allocUnsafe(Math.max(this.size + more, this.#buffer.length * 2));
    this.#buffer.copy(grown, 0, 0, this.size);
    this.#buffer = grown;
  }

  #bytes(tag: number, bytes: Bytes | undefined): void {
    if (bytes === undefined) return;
    const length = byteLength(bytes);
    this.#number(tag, length);
    if (typeof bytes === "string") this.#buffer.write(bytes, this.size);
    else this.#buffer.set(bytes, this.size);
    this.size += length;
  }

  #number(tag: number, value: number | undefined): void {
    if (value === undefined) return;
    this.#buffer[this.size++] = tag;
    // Bit operators stop at 32 bits. Rounding down gives a negative number its two's complement.
    let rest = value;
    for (let left = varintSize(value); left > 1; left--) {
      const higher = Math.floor(rest / 128);
      this.#buffer[this.size++] = (rest - higher * 128) | 128;
      rest = higher;
    }
    this.#buffer[this.size++] = value < 0 ? 1 : rest;
  }
}

function byteLength(bytes: Bytes): number {
  return typeof bytes === "string" ? Buffer.byteLength(bytes) : bytes.length;
}

function fieldSize(bytes: Bytes | undefined): number {
  return bytes === undefined ? 0 : framedSize(byteLength(bytes));
}

function timeSize(value: number | undefined): number {
  return value === undefined ? 0 : 1 + varintSize(value);
}

function varintSize(value: number): number {
  if (value < 0) return 10;
  let size = 1;
  for (let limit = 128; value >= limit; limit *= 128) size++;
  return size;
}
