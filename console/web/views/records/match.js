// The search for a text. Unlike a filter, it runs in the browser.

import { fromBase64, toBase64 } from "../../core/parse.js";

/** @typedef {(record: Decoded) => boolean} Match */

const DECODER = new TextDecoder();

/** @type {[string, string][]} */
export const SCOPES = [
  ["", "Anywhere"],
  ["value", "Value"],
  ["key", "Key"],
  ["exact-key", "Exact key"],
  ["header", "Header"],
];

/** Ignores case, except for an exact key. @param {string} text @returns {Match | undefined} */
export function matcher(text, scope = "") {
  if (!text) return undefined;
  const [needle, exact] = [text.toLowerCase(), toBase64(text)];
  // ASCII is found in UTF-8 without decoding that, which is several times as fast.
  const decode = /^[ -~]+$/.test(text) ? atob : (base64 = "") => DECODER.decode(fromBase64(base64));
  const has = (base64 = "", prefix = "") =>
    (prefix + decode(base64)).toLowerCase().includes(needle);
  /** @type {Match} */
  const header = ({ headers = [] }) => headers.some((it) => has(it.value, `${it.key ?? ""}=`));
  if (scope === "exact-key") return (record) => record.key === exact;
  if (scope === "key") return (record) => has(record.key);
  if (scope === "value") return (record) => has(record.json ?? record.value);
  if (scope === "header") return header;
  return (record) => has(record.key) || has(record.json ?? record.value) || header(record);
}
