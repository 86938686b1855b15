import type { NewRecord } from "../record.js";
import { unknownName, warnOfName } from "./names.js";
import { check, OBJECT, type Rule } from "./options.js";

export const FIELDS = ["key", "value", "headers", "timestampMs", "deliverAtMs", "ttlMs"];
const NAMES = [...FIELDS, "delayMs"];
const PLACE = ["topic", "partition", "offset"];
/** Without these, a record would come too early, too late, out of order or without its headers. */
const MISTAKES = [
  ["deliverAtMs", /^(deliver_?at|delay)_?(ms|seconds)?$/i],
  ["ttlMs", /^ttl_?(ms|seconds)?$/i],
  ["key", /^(ordering|partition)?_?key$/i],
  ["headers", /^headers?$/i],
] as const;

export const BYTES: Rule = [
  "a string or a Uint8Array (jsonValue and protobufValue encode objects)",
  (it) =>
    typeof it === "string" ||
    (ArrayBuffer.isView(it) && (it as Uint8Array).length === it.byteLength),
];
/** UTF-8 cannot hold half of a pair, so the encoder would replace it. */
export const WHOLE: Rule = [
  "text without half of a surrogate pair, which slice() can leave of an emoji",
  (it) => typeof it !== "string" || !/\p{Surrogate}/u.test(it),
];
const RECORD: Rule = ["an object such as { key, value }", isRecord];
export const HEADERS: Rule = [
  "an array of { key, value }, with a string as key and a string or a Uint8Array as value",
  (it) => Array.isArray(it) && it.every(isHeader),
];
const TIME: Rule = ["a whole number of milliseconds", Number.isSafeInteger];
export const DELAY_MS_MAX = 366 * 24 * 3600 * 1000;
const DELAY: Rule = [
  "a number of milliseconds from 0 to 366 days",
  (it) => typeof it === "number" && it >= 0 && it <= DELAY_MS_MAX,
];

/**
 * Returns the record with its delay as a time. All fields are optional, so without the checks any
 * other shape would be stored as an empty record.
 */
export function checkedRecord(record: NewRecord, options?: { partition?: unknown }): NewRecord {
  check("a record", record, RECORD);
  for (const name of Object.keys(record)) {
    if (FIELDS.includes(name) || isForwarded(record, name)) continue;
    if (Reflect.get(record, name) === undefined) continue;
    if (name === "delayMs" && record.deliverAtMs === undefined) continue;
    if (isNeeded(record, name, options?.partition)) throw unknownName("a record", name, NAMES);
    warnOfName("a record", name);
  }
  const { key, value, headers, timestampMs, deliverAtMs, delayMs, ttlMs } = record;
  if (key !== undefined) check("key", key, BYTES);
  if (value !== undefined) check("value", value, BYTES);
  if (headers !== undefined && headers !== null) check("headers", headers, HEADERS);
  check("key", key, WHOLE);
  check("value", value, WHOLE);
  for (const header of headers ?? []) check("the value of a header", header.value, WHOLE);
  if (timestampMs !== undefined) check("timestampMs", timestampMs, TIME);
  if (deliverAtMs !== undefined) check("deliverAtMs", deliverAtMs, TIME);
  if (ttlMs !== undefined) check("ttlMs", ttlMs, TIME);
  if (delayMs === undefined || deliverAtMs !== undefined) return record;
  check("delayMs", delayMs, DELAY);
  return { key, value, headers, timestampMs, deliverAtMs: Date.now() + Math.ceil(delayMs), ttlMs };
}

/** Whether the record would be stored wrongly without this unknown property. */
function isNeeded(record: NewRecord, name: string, partition: unknown): boolean {
  // Beside an offset, it only says where the record came from.
  if (name === "partition") return partition === undefined && !("offset" in record);
  const isTombstone = "value" in record && record.key !== undefined;
  if (record.value === undefined && !isTombstone) return true;
  return MISTAKES.some(([field, pattern]) => record[field] === undefined && pattern.test(name));
}

function isRecord(value: unknown): boolean {
  if (!OBJECT[1](value)) return false;
  const prototype = Object.getPrototypeOf(value);
  // An instance of a class may keep all its data in private fields.
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return isPlain || FIELDS.some((name) => name in Object(value));
}

function isHeader(header: { key?: unknown; value?: unknown } | undefined): boolean {
  if (typeof header?.key !== "string") return false;
  if (header.value !== undefined) return BYTES[1](header.value);
  return Object.keys(header).every((name) => name === "key" || name === "value");
}

/** A record that was read may be sent on as it is. */
function isForwarded(record: NewRecord & { offset?: unknown; $typeName?: unknown }, name: string) {
  if (name.startsWith("$")) return record.$typeName === "kelda.v1.LogRecord";
  return typeof record.offset === "bigint" && PLACE.includes(name);
}
