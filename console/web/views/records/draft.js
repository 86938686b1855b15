// Makes a record of the texts of a form.

import { toBase64 } from "../../core/parse.js";
import { hex } from "../../values/bytes.js";

export const COMMAND_LENGTH_MAX = 8000;

// A page over plain HTTP has no crypto.randomUUID.
const randomKey = () => hex(crypto.getRandomValues(new Uint8Array(16))).replaceAll(" ", "");

/** For one form. A second try after a lost answer has the same key, and so stores nothing twice. */
export function idempotencyKeys() {
  let attempt = { content: "", key: "" };
  return (/** @type {Values} */ values) => {
    const content = JSON.stringify(values);
    if (content !== attempt.content) attempt = { content, key: randomKey() };
    return attempt.key;
  };
}

/** @param {Values} values @returns {v1.LogRecordJson} */
export function draft({ key, value, encoding, headers }) {
  const lines = headers.split(/\r?\n/).filter((line) => line.trim());
  return {
    key: key ? toBase64(key) : undefined,
    value: encode(value, encoding),
    headers: lines.length ? lines.map(header) : undefined,
  };
}

/** @param {string} line */
function header(line) {
  const [, key, value] = /^(.+?)(?:=|: )(.*)$/s.exec(line) ?? [];
  if (!key?.trim()) throw new Error(`Write the header "${line}" as name=value.`);
  return { key: key.trim(), value: toBase64(value) };
}

/** @param {string} text @param {string} encoding */
export function encode(text, encoding) {
  if (encoding === "tombstone") return undefined;
  if (encoding === "hex") {
    const digits = text.replace(/\b0x|[\s,:]/g, "");
    if (digits.length % 2 || /[^\da-f]/i.test(digits))
      throw new Error("Write each byte as two hex digits, such as 0a ff.");
    return toBase64(
      Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16)),
    );
  }
  try {
    if (encoding === "base64") return btoa(atob(text.replaceAll("-", "+").replaceAll("_", "/")));
    // Only as a check: the text is sent as it is.
    if (encoding === "JSON") JSON.parse(text);
    return toBase64(text);
  } catch (cause) {
    throw new Error(`The value is not valid ${encoding}. Correct it, or choose another encoding.`, {
      cause,
    });
  }
}
