// Writing records with one call, which can have an idempotency key or an expected offset.

import {
  CALL_RULES,
  check,
  PARTITION,
  type Rules,
  strictlyChecked,
  TEXT,
} from "./check/options.js";
import { checkedRecord } from "./check/record.js";
import { invalid, orUntraced } from "./errors.js";
import { type PartitionAck, ProduceService } from "./gen/kelda/v1/produce_service_pb.js";
import type { CallOptions, Channel } from "./net/channel.js";
import { type NewRecord, type RecordPosition, toBytes } from "./record.js";
import type { Traced } from "./tracing.js";

const KEY_BYTES_MAX = 255;

/** Options of an append. */
export interface AppendOptions extends CallOptions {
  /** By default the keys decide. The records without a key go to one partition together. */
  partition?: number | undefined;
  /**
   * Makes a repeat harmless within the idempotency window of the topic, also from another process.
   * It has 1 to 255 bytes. With other records, the append fails with IDEMPOTENCY_KEY_REUSED.
   */
  idempotencyKey?: string | undefined;
  /**
   * Writes only if the first record gets this offset, and otherwise fails with
   * EXPECTED_OFFSET_MISMATCH. It needs `partition`.
   */
  expectedOffset?: bigint | undefined;
}

/** Where the records of an append or a transaction are. */
export interface Appended {
  /** One for each record, in their order. */
  receipts: RecordPosition[];
  /** Whether an earlier call with the same idempotency key had written them all. */
  duplicate: boolean;
}

const RULES: Rules<AppendOptions> = {
  ...CALL_RULES,
  partition: PARTITION,
  idempotencyKey: TEXT,
  expectedOffset: [
    "a bigint of at least 0",
    (it) => typeof it === "bigint" && it >= 0n && it < 1n << 63n,
  ],
};

/** Checks the arguments, and writes the records as `trace` returns them. */
export async function append(
  channel: Channel,
  topic: string,
  records: readonly NewRecord[],
  options: AppendOptions,
  trace = (record: NewRecord): Traced => ({ record }),
): Promise<Appended> {
  check("the topic", topic, TEXT);
  check("records", records, ["an array", Array.isArray]);
  const settings = strictlyChecked("the options of an append", options, RULES);
  const { partition } = settings;
  if (records.length === 0) throw invalid("an append needs at least one record");
  // A key or an offset that is dropped in silence would protect nothing.
  checkIdempotencyKey(options.idempotencyKey);
  if (options.expectedOffset != null) {
    check("expectedOffset", options.expectedOffset, RULES.expectedOffset);
    if (partition === undefined) throw invalid("expectedOffset needs a partition");
  }
  const plain = records.map((record) => checkedRecord(record, settings));
  const traced = plain.map(trace);
  try {
    const appended = await orUntraced(
      (sent) => produce(channel, topic, sent, settings),
      traced.map((it) => it.record),
      plain,
    );
    for (const { endSpan } of traced) endSpan?.();
    return appended;
  } catch (error) {
    for (const { endSpan } of traced) endSpan?.(error);
    throw error;
  }
}

/** Writes checked records. */
export async function produce(
  channel: Channel,
  topic: string,
  records: readonly NewRecord[],
  { partition, idempotencyKey, expectedOffset, ...call }: AppendOptions,
): Promise<Appended> {
  const payload = { case: "recordSet", value: { records: records.map(toMessage) } } as const;
  const request = { topic, partition, payload, idempotencyKey, expectedOffset };
  const { partitions } = await (idempotencyKey
    ? channel.call(ProduceService.method.produce, request, call)
    : channel.callOnce(ProduceService.method.produce, request, call));
  const receipts = receiptsOf(partitions, records.length);
  return { receipts, duplicate: partitions.every((it) => it.duplicate) };
}

/** Gives each record its place in the share of its partition. */
export function receiptsOf(partitions: PartitionAck[], count: number): RecordPosition[] {
  const receipts = new Array<RecordPosition>(count);
  for (const { partition, baseOffset, recordCount, recordIndexes } of partitions) {
    for (let index = 0; index < recordCount; index++) {
      const offset = baseOffset === undefined ? -1n : baseOffset + BigInt(index);
      receipts[recordIndexes[index] ?? index] = { partition, offset };
    }
  }
  return receipts;
}

export function checkIdempotencyKey(key: unknown): void {
  if (key === undefined || key === null) return;
  if (typeof key !== "string" || key === "" || toBytes(key).length > KEY_BYTES_MAX) {
    throw invalid(`idempotencyKey must have 1 to ${KEY_BYTES_MAX} bytes`);
  }
}

export function toMessage({ key, value, headers, timestampMs, deliverAtMs, ttlMs }: NewRecord) {
  const time = (ms: number | undefined) => (ms === undefined ? undefined : BigInt(ms));
  return {
    key: key === undefined ? undefined : toBytes(key),
    value: value === undefined ? undefined : toBytes(value),
    headers: headers?.map((header) => ({ key: header.key, value: toBytes(header.value) })),
    timestampMs: time(timestampMs),
    deliverAtMs: time(deliverAtMs),
    ttlMs: time(ttlMs),
  };
}
