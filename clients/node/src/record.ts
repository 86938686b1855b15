import type { LogRecord } from "./gen/kelda/v1/record_pb.js";

/** Bytes, or text that the client encodes as UTF-8. */
export type Bytes = Uint8Array | string;

/** A header of a record. Headers keep their order, and a key may occur several times. */
export interface Header<Value extends Bytes = Uint8Array> {
  /** The name, at most 255 bytes. */
  key: string;
  /** The value. */
  value: Value;
}

/** A record to write. */
export interface NewRecord {
  /** Records with equal keys go to the same partition. No key differs from an empty one. */
  key?: Bytes | undefined;
  /** A record without a value is a tombstone. */
  value?: Bytes | undefined;
  /** At most 64. */
  headers?: readonly Header<Bytes>[] | undefined;
  /** When the event happened, in milliseconds since 1970. By default, the time of the append. */
  timestampMs?: number | undefined;
  /**
   * Queues get the record at this time, not before. In milliseconds since 1970, at most 366 days
   * ahead, and within the topic's retention.
   */
  deliverAtMs?: number | undefined;
  /** Without `deliverAtMs`: sets that to so many milliseconds after the send. */
  delayMs?: number | undefined;
  /** Queues drop the record after so many milliseconds. */
  ttlMs?: number | undefined;
}

/** The place of a record in its topic. */
export interface RecordPosition {
  /** The partition, from 0. */
  partition: number;
  /** The offset in that partition, from 0. */
  offset: bigint;
}

/** A record that was read. Its bytes share memory with its batch: copy them to keep only a few. */
export interface ConsumedRecord extends RecordPosition {
  /** The topic. */
  topic: string;
  /** The key, if the record has one. */
  key: Uint8Array | undefined;
  /** The value, unless the record is a tombstone. */
  value: Uint8Array | undefined;
  /** The headers. */
  headers: Header[];
  /** The producer's timestamp, otherwise the time of the append. In milliseconds since 1970. */
  timestampMs: number;
}

/** The records in `[fromOffset, toOffset)` were deleted before they were read, or are damaged. */
export interface Gap {
  /** The topic. */
  topic: string;
  /** The partition. */
  partition: number;
  /** The first offset that is missed. */
  fromOffset: bigint;
  /** The offset where reading goes on. */
  toOffset: bigint;
  /** Set if compaction has dropped tombstones that the reader had not reached. Such a gap is empty. */
  deletionsMissed?: true;
}

const encoder = new TextEncoder();

export function toBytes(bytes: Bytes): Uint8Array {
  return typeof bytes === "string" ? encoder.encode(bytes) : bytes;
}

export function consumed(
  topic: string,
  partition: number,
  offset: bigint,
  record: LogRecord | undefined,
  appendTimeMs = 0n,
): ConsumedRecord {
  return {
    topic,
    partition,
    offset,
    key: record?.key,
    value: record?.value,
    headers: record?.headers.map(({ key, value }) => ({ key, value })) ?? [],
    timestampMs: Number(record?.timestampMs ?? appendTimeMs),
  };
}
