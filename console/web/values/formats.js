// The ways to show a value. Each yields its pieces lazily, so only the visible part is laid out.

import { asProse, asText, hex } from "./bytes.js";
import { isMessage, protobufPieces } from "./protobuf.js";

/** @typedef {Generator<[text: string, kind?: "name" | "string" | "number" | "note"]>} Pieces */

const INDENT_MAX = 24;
const LOSSY = new TextDecoder("utf-8", { ignoreBOM: true });

/** @type {Record<string, (bytes: Uint8Array) => Pieces>} */
export const FORMATS = {
  JSON: jsonPieces,
  *Text(bytes) {
    yield [LOSSY.decode(bytes)];
  },
  Hex: hexPieces,
  Protobuf: protobufPieces,
};

/** The formats that can show these bytes, the most likely one first. @param {Uint8Array} bytes */
export function formatsOf(bytes) {
  const binary = isMessage(bytes) ? ["Protobuf", "Hex"] : ["Hex"];
  if (isJson(bytes)) return ["JSON", "Text", ...binary];
  return asProse(bytes) === undefined ? [...binary, "Text"] : ["Text", ...binary];
}

/** @param {Uint8Array} bytes */
function isJson(bytes) {
  try {
    // Only as a check: the result has rounded numbers, and lacks repeated names.
    JSON.parse(asText(bytes)?.replace(/^\ufeff/, "") ?? "");
    return true;
  } catch {
    return false;
  }
}

/** Indents valid JSON, and keeps each token as it is. @param {Uint8Array} bytes @returns {Pieces} */
function* jsonPieces(bytes) {
  const tokens = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|([\w.+-]+)|\[\s*\]|\{\s*\}|\S/g;
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  for (const [token, string, colon, literal] of LOSSY.decode(bytes).matchAll(tokens)) {
    if (string) yield colon ? [`${string}: `, "name"] : [string, "string"];
    else if (literal) yield [literal, "number"];
    else if (token.length > 1) yield [token.replace(/\s/g, "")];
    else if ("]}".includes(token)) {
      depth -= 1;
      yield [line() + token];
    } else {
      if (token !== ",") depth += 1;
      yield [token + line()];
    }
  }
}

/** @param {Uint8Array} bytes @returns {Pieces} */
function* hexPieces(bytes) {
  for (let at = 0; at < bytes.length; at += 16) {
    const line = bytes.subarray(at, at + 16);
    yield [at.toString(16).padStart(6, "0"), "note"];
    yield [`  ${hex(line).padEnd(47)}  `];
    yield [`${String.fromCharCode(...line).replace(/[^ -~]/g, ".")}\n`, "string"];
  }
}

/** Cuts long pieces between characters. @param {Pieces} pieces @returns {Pieces} */
export function* short(pieces) {
  for (const [text, kind] of pieces) {
    for (const [part] of text.matchAll(/.{1,2000}/gsu)) yield [part, kind];
  }
}
