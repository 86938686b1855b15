// Reads protobuf's wire format without a schema, as `protoc --decode_raw` does.

import { asProse, hex } from "./bytes.js";

// Each level looks at its bytes again, so this also bounds the work.
const DEPTH_MAX = 16;
const FIELD_NUMBER_MAX = 2 ** 29 - 1;
const [VARINT, FIXED64, DELIMITED, FIXED32] = [0, 1, 2, 5];

/** Yields where each field's content is. Throws if the bytes are no message. @param {Uint8Array} bytes */
export function* fields(bytes) {
  let at = 0;
  // Exact for tags and lengths. Values are read again, as BigInt.
  const varint = () => {
    for (let index = 0, value = 0; index < 10; index += 1) {
      const byte = bytes[at++];
      if (byte === undefined || (index === 9 && byte > 1)) break;
      value += (byte & 127) * 128 ** index;
      if (byte < 128) return value;
    }
    throw new RangeError("bad varint");
  };
  while (at < bytes.length) {
    const tag = varint();
    const [number, type] = [Math.floor(tag / 8), tag % 8];
    const length = type === DELIMITED ? varint() : { [FIXED64]: 8, [FIXED32]: 4 }[type];
    const start = at;
    if (type === VARINT) varint();
    else at += length ?? Infinity;
    if (number < 1 || number > FIELD_NUMBER_MAX || at > bytes.length) {
      throw new RangeError("bad field");
    }
    yield { number, type, start, end: at };
  }
}

/** @param {Uint8Array} bytes */
export function isMessage(bytes) {
  try {
    for (const _ of fields(bytes));
    return bytes.length > 0;
  } catch {
    return false;
  }
}

/** @param {Uint8Array} bytes @returns {import("./formats.js").Pieces} */
export function* protobufPieces(bytes, depth = 0) {
  const indent = "  ".repeat(depth);
  for (const { number, type, start, end } of fields(bytes)) {
    const content = bytes.subarray(start, end);
    yield [`${indent}${number}: `, "name"];
    if (type === DELIMITED) yield* delimited(content, depth);
    else yield* scalar(content, type);
    yield ["\n"];
  }
}

/** @param {Uint8Array} bytes @param {number} depth @returns {import("./formats.js").Pieces} */
function* delimited(bytes, depth) {
  const text = asProse(bytes);
  // Many words are valid messages too. But a leading line feed is mostly the tag of field 1.
  if ((text === undefined || text[0] === "\n") && depth < DEPTH_MAX && isMessage(bytes)) {
    yield ["{\n"];
    yield* protobufPieces(bytes, depth + 1);
    yield [`${"  ".repeat(depth)}}`];
  } else if (text !== undefined) yield [JSON.stringify(text), "string"];
  else {
    yield ["bytes", "note"];
    for (let at = 0; at < bytes.length; at += 512) yield [` ${hex(bytes.subarray(at, at + 512))}`];
  }
}

/** @param {Uint8Array} bytes @param {number} type @returns {import("./formats.js").Pieces} */
function* scalar(bytes, type) {
  const base = type === VARINT ? 128n : 256n;
  const value = bytes.reduceRight((sum, byte) => sum * base + (BigInt(byte) % base), 0n);
  const signed = BigInt.asIntN(type === FIXED32 ? 32 : 64, value);
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  yield [String(value), "number"];
  if (signed < 0n) yield [`  signed ${signed}`, "note"];
  if (type === FIXED64) yield [`  double ${view.getFloat64(0, true)}`, "note"];
  if (type === FIXED32) yield [`  float ${view.getFloat32(0, true)}`, "note"];
}
