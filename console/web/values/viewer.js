// Shows one record: its key, times and headers, and its value in a format of the user's choice.

import {
  button,
  copy,
  download,
  facts,
  fill,
  format,
  fromBase64,
  h,
  notice,
  segmented,
} from "../kit.js";
import { asText, preview, sizeOf, visible } from "./bytes.js";
import { FORMATS, formatsOf, short } from "./formats.js";

/** Characters that are laid out at once. */
const PORTION = 16_000;

/** @param {Decoded} record @param {string} name Stem of a downloaded file's name. */
export function recordViewer(record, name) {
  const { key, value, json, error, headers, timestampMs, deliverAtMs, ttlMs } = record;
  /** @type {[string, Child][]} */
  const rows = [
    ["Key", h("span.mono.wrap", brief(key, "none", 1000))],
    ["Time", timestampMs && [format.time(timestampMs), h("span.muted", ` · ${timestampMs}`)]],
    ["Deliver at", deliverAtMs && format.time(deliverAtMs)],
    ["Time to live", ttlMs && format.duration(ttlMs)],
    [
      "Headers",
      headers?.map(({ key = "", value = "" }) =>
        h("div.mono.wrap", h("bdi.as-name", visible(key)), ": ", brief(value, "", 1000)),
      ),
    ],
    ["Value", !value && !json && brief(value, "none: this record is a tombstone")],
  ];
  return h(
    "div.stack",
    facts(rows.filter(([, it]) => it)),
    error && notice("warn", "This value does not fit the schema", h("p.wrap", visible(error))),
    (value || json) && valueViewer(value ?? "", name, json),
  );
}

/** One line, which tells absent bytes from empty ones. @param {string | undefined} base64 @param {string} absent */
export function brief(base64, absent, max = 160) {
  return base64 ? h("bdi", preview(base64, max)) : h("i.muted", base64 === "" ? "empty" : absent);
}

/** @param {string} value @param {string} name @param {string} [json] Replaces it in that format. */
function valueViewer(value, name, json) {
  const [best] = formatsOf(fromBase64(json ?? value));
  const [actions, body] = [h("div.row"), h("div.stack")];
  /** @param {string} chosen */
  const show = (chosen) => {
    const base64 = (chosen === "JSON" && json) || value;
    const bytes = fromBase64(base64);
    const [text, possible] = [asText(bytes), formatsOf(bytes)];
    const extension = { JSON: "json", Text: "txt" }[possible[0]] ?? "bin";
    const pieces = possible.includes(chosen) && FORMATS[chosen]?.(bytes);
    fill(
      body,
      pieces ? portions(short(pieces), chosen) : h("p.muted", `This value is not valid ${chosen}.`),
    );
    fill(
      actions,
      button(text === undefined ? "Copy as base64" : "Copy value", () => copy(text ?? base64), {
        icon: "copy",
        small: true,
      }),
      button("Download", () => download(`${name}.${extension}`, bytes), {
        icon: "download",
        small: true,
      }),
    );
  };
  show(best);
  const formats = Object.keys(FORMATS).map((it) => [it, it]);
  const size = h("span.muted.grow", format.bytes(sizeOf(value)));
  return [h("div.row", segmented("Format", formats, best, show), size, actions), body];
}

/** @param {import("./formats.js").Pieces} pieces @param {string} chosen */
function portions(pieces, chosen) {
  const output = h("pre.record-value", {
    tabindex: 0,
    role: "group",
    "aria-label": "Value",
    "data-format": chosen,
  });
  let next = pieces.next();
  const add = () => {
    for (let length = 0; !next.done && length < PORTION; next = pieces.next()) {
      const [text, kind] = next.value;
      const shown = visible(text);
      output.append(kind ? h(`span.as-${kind}`, shown) : shown);
      length += shown.length;
    }
    more.hidden = Boolean(next.done);
  };
  const more = h(
    "div.row",
    button("Show more", add, { small: true }),
    h("span.muted", "The value goes on. A copy or a download has all of it."),
  );
  add();
  return [output, more];
}
