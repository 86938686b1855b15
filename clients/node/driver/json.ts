// The JSON forms of clients/conformance/README.md.

import { type ConsumedRecord, KeldaError, type NewRecord } from "@kelda/client";
import type { LogRecord } from "@kelda/client/proto";

export interface JsonRecord {
  key?: string;
  value?: string;
  headers?: { key: string; value?: string }[];
  timestamp_ms?: number;
  deliver_at_ms?: number;
  delay_ms?: number;
}

/** Reads a line. `null` becomes `undefined`. */
export function parse<T>(line: string): T {
  return JSON.parse(line, (_, value) => value ?? undefined);
}

/** Writes a line. A bigint becomes a number with all its digits, and bytes become base64. */
export function write(message: object): void {
  const line = JSON.stringify(message, function (key, value) {
    const original = this[key];
    if (original instanceof Uint8Array) return base64(original);
    return typeof value === "bigint" ? `\0bigint ${value}` : value;
  });
  process.stdout.write(`${line.replace(/"\\u0000bigint (-?\d+)"/g, "$1")}\n`);
}

export function bytes(text: string): Uint8Array {
  return Buffer.from(text, "base64");
}

export function base64(data: Uint8Array): string {
  return Buffer.from(data.buffer, data.byteOffset, data.length).toString("base64");
}

export function newRecord({ key, value, headers, ...times }: JsonRecord): NewRecord {
  return {
    key: key === undefined ? undefined : bytes(key),
    value: value === undefined ? undefined : bytes(value),
    headers: headers?.map((header) => ({ key: header.key, value: bytes(header.value ?? "") })),
    timestampMs: times.timestamp_ms,
    deliverAtMs: times.deliver_at_ms,
    delayMs: times.delay_ms,
  };
}

export function jsonRecord(record: ConsumedRecord | LogRecord): object {
  return {
    key: record.key,
    value: record.value,
    headers: record.headers.map(({ key, value }) => ({ key, value })),
    timestamp_ms: record.timestampMs,
    ...("offset" in record && { partition: record.partition, offset: record.offset }),
  };
}

export function jsonError(error: unknown): object {
  if (!KeldaError.is(error)) return { code: "UNKNOWN", retryable: false, message: String(error) };
  const { code, reason, metadata, retryAfterMs, retryable, message, violation } = error;
  return {
    code,
    reason,
    metadata,
    retry_after_ms: retryAfterMs,
    retryable,
    message,
    violation,
    revision: error.revision,
  };
}
