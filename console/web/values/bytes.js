// Turns the bytes of records into text that hides nothing and cannot reorder its surroundings.

import { fromBase64 } from "../core/parse.js";

const STRICT = { fatal: true, ignoreBOM: true };
// Piles of combining marks would paint over other rows. A joiner within an emoji is harmless.
const HIDDEN =
  /(?![\n\t]|\u200d\p{Extended_Pictographic})[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|(?<=\p{M}{4})\p{M}/gu;

/** Spells out control and format characters, except line feed and tab. @param {string} text */
export function visible(text) {
  return text.replaceAll("\r", "␍").replace(HIDDEN, (character) => {
    const code = character.codePointAt(0) ?? 0;
    return `‹U+${code.toString(16).toUpperCase().padStart(4, "0")}›`;
  });
}

/** The text, if the bytes are UTF-8. @param {Uint8Array} bytes */
export function asText(bytes, isCut = false) {
  try {
    return new TextDecoder("utf-8", STRICT).decode(bytes, { stream: isCut });
  } catch {
    return undefined;
  }
}

/** The text, if people would take the bytes for text. @param {Uint8Array} bytes */
export function asProse(bytes, isCut = false) {
  const isBinary = bytes.some((byte) => byte < 9 || (byte > 13 && byte < 27));
  return isBinary ? undefined : asText(bytes, isCut);
}

/** @param {Uint8Array} bytes */
export function hex(bytes) {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** The number of bytes, without decoding them. */
export function sizeOf(base64 = "") {
  const padding = base64.endsWith("==") ? 2 : Number(base64.endsWith("="));
  return Math.floor(((base64.length - padding) * 3) / 4);
}

/** One line for about the first `max` bytes. */
export function preview(base64 = "", max = 160) {
  const start = base64.slice(0, Math.ceil(max / 3) * 4);
  const isCut = start.length < base64.length;
  const bytes = fromBase64(start);
  const text = asProse(bytes, isCut)?.replace(/\r?\n[ \t]*/g, "↵");
  return (text === undefined ? hex(bytes) : visible(text)) + (isCut ? "…" : "");
}

/**
 * A line of `kelda consume -o json`, which `kelda produce -i json` reads.
 * @param {Decoded} record
 * @param {{topic: string, partition: number, offset: bigint}} [place]
 */
export function jsonLine(record, place) {
  /** @param {string} name @param {string} [base64] */
  const field = (name, base64) => {
    const text = base64 === undefined ? null : asText(fromBase64(base64));
    return text === undefined ? { [name]: null, [`${name}_base64`]: base64 } : { [name]: text };
  };
  const content = JSON.stringify({
    ...field("key", record.key),
    ...(record.error === undefined
      ? !record.json && field("value", record.value)
      : { value: null, value_base64: record.value }),
    headers: record.headers?.map(({ key = "", value = "", nullValue }) => ({
      key,
      ...field("value", value),
      null_value: nullValue && !value ? true : undefined,
    })),
  });
  // JSON.stringify cannot write numbers of 64 bits.
  const literals = Object.entries({
    topic: JSON.stringify(place?.topic),
    partition: place?.partition,
    offset: place?.offset,
    timestamp_ms: record.timestampMs,
    deliver_at_ms: record.deliverAtMs,
    ttl_ms: record.ttlMs,
    value: record.json && asText(fromBase64(record.json)),
  }).map(([name, value]) => (value === undefined ? "" : `"${name}":${value},`));
  return `{${literals.join("")}${content.slice(1)}`;
}
