import {
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { checkedMessage } from "./check/message.js";
import { kindOf } from "./check/options.js";
import { KeldaError, messageOf } from "./errors.js";

/** A record that was read, a header, or the record of a dead letter. */
export interface WithValue {
  /** The bytes to decode. */
  value?: Uint8Array | undefined;
}

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** `JSON.stringify` writes `{}` for them. */
const OPAQUE_KINDS = ["Map", "Set", "Promise", "ArrayBuffer"];
/** The strings and numbers of valid JSON. */
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/**
 * Encodes data as JSON, for the `value` of a record. A `bigint` becomes a number with all its digits.
 *
 * @throws KeldaError INVALID_ARGUMENT if JSON cannot hold the data, such as a Map or NaN.
 */
export function jsonValue(data: unknown): string {
  return converting("encode the value as JSON", () => {
    // Browsers run this too, and older ones lack `JSON.rawJSON`. A random mark tells a bigint from
    // the strings of the data.
    let mark: string | undefined;
    const text = JSON.stringify(data, (_, part) => {
      if (typeof part === "bigint") {
        mark ??= `bigint${Math.random()}${Math.random()}`.replace(/\W/g, "");
        return `${mark}:${part}`;
      }
      if (OPAQUE_KINDS.includes(kindOf(part))) throw new Error(`it holds a ${kindOf(part)}`);
      // `JSON.stringify` writes `null` for them.
      if (typeof part === "number" && !Number.isFinite(part)) throw new Error(`it holds ${part}`);
      return part;
    });
    // An undefined value would make a tombstone.
    if (text === undefined) throw new Error(`its type is ${typeof data}`);
    return mark ? text.replace(new RegExp(`"${mark}:(-?\\d+)"`, "g"), "$1") : text;
  });
}

/**
 * Encodes a message of protobuf-es, or its fields, for the `value` of a record.
 *
 * @throws KeldaError INVALID_ARGUMENT if the message does not fit the schema.
 */
export function protobufValue<Schema extends DescMessage>(
  schema: Schema,
  message: MessageInitShape<Schema>,
): Uint8Array {
  return converting("encode the value as protobuf", () => {
    const { $typeName = schema.typeName } = message;
    if ($typeName !== schema.typeName) throw new Error(`${$typeName} is no ${schema.typeName}`);
    return toBinary(schema, checkedMessage(schema, message, true));
  });
}

/**
 * Decodes the value of a record as UTF-8.
 *
 * @throws KeldaError INVALID_ARGUMENT for a tombstone or malformed bytes.
 */
export function readText(record: WithValue): string {
  return converting("read the value as text", () => decoder.decode(bytesOf(record)));
}

/**
 * Decodes the value of a record as JSON. Nothing checks that the result is a `T`. Like `JSON.parse`,
 * it rounds an integer beyond 2^53; {@link readJsonExact} keeps it.
 *
 * @throws KeldaError as {@link readText} does.
 */
export function readJson<T = unknown>(record: WithValue): T {
  return converting("read the value as JSON", () => JSON.parse(decoder.decode(bytesOf(record))));
}

/**
 * As {@link readJson}, but each integer beyond `Number.MAX_SAFE_INTEGER`, such as an id of 19 digits,
 * becomes a `bigint`. A number with a point or an exponent stays a `number`.
 *
 * @throws KeldaError as {@link readText} does.
 */
export function readJsonExact<T = unknown>(record: WithValue): T {
  return converting("read the value as JSON", () => parse(decoder.decode(bytesOf(record))) as T);
}

/**
 * Decodes the value of a record as a message of protobuf-es.
 *
 * @throws KeldaError as {@link readText} does.
 */
export function readProtobuf<Schema extends DescMessage>(
  schema: Schema,
  record: WithValue,
): MessageShape<Schema> {
  return converting("read the value as protobuf", () => fromBinary(schema, bytesOf(record)));
}

function parse(text: string): unknown {
  const rounded: unknown = JSON.parse(text);
  if (!/\d{16}/.test(text)) return rounded;
  // In older browsers, a reviver does not see the text of a number.
  const quoted = text.replace(TOKENS, (it) => (isUnsafe(it) ? `"${it}"` : it));
  return quoted === text ? rounded : restored(rounded, JSON.parse(quoted));
}

function isUnsafe(token: string): boolean {
  return /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token));
}

/** Replaces each number of `rounded` that is a string in `quoted`. */
function restored(rounded: unknown, quoted: unknown): unknown {
  if (typeof rounded === "number" && typeof quoted === "string") return BigInt(quoted);
  if (typeof rounded !== "object" || rounded === null) return rounded;
  for (const [name, part] of Object.entries(rounded)) {
    Reflect.set(rounded, name, restored(part, Reflect.get(quoted as object, name)));
  }
  return rounded;
}

function bytesOf({ value }: WithValue): Uint8Array {
  if (value === undefined) throw new Error("the argument is a tombstone, or no record");
  return value;
}

function converting<T>(task: string, convert: () => T): T {
  try {
    return convert();
  } catch (cause) {
    throw new KeldaError("INVALID_ARGUMENT", `cannot ${task}: ${messageOf(cause)}`, { cause });
  }
}
