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

/**
 * Encodes data as JSON, for the `value` of a record.
 *
 * @throws KeldaError INVALID_ARGUMENT if JSON cannot hold the data, such as a Map or a bigint.
 */
export function jsonValue(data: unknown): string {
  return converting("encode the value as JSON", () => {
    const text = JSON.stringify(data, (_, part) => {
      if (OPAQUE_KINDS.includes(kindOf(part))) throw new Error(`it holds a ${kindOf(part)}`);
      return part;
    });
    // An undefined value would make a tombstone.
    if (text === undefined) throw new Error(`its type is ${typeof data}`);
    return text;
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
 * Decodes the value of a record as JSON. Nothing checks that the result is a `T`.
 *
 * @throws KeldaError as {@link readText} does.
 */
export function readJson<T = unknown>(record: WithValue): T {
  return converting("read the value as JSON", () => JSON.parse(decoder.decode(bytesOf(record))));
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
