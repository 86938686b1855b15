// Shows one record: its key, times and headers, and its value in a format of the user's choice.

import { button, copy, download, facts, fill, format, fromBase64, h, segmented } from "../kit.js";
import { asText, preview, visible } from "./bytes.js";
import { FORMATS, formatsOf, short } from "./formats.js";

/** Characters that are laid out at once. */
const PORTION = 16_000;

/** @param {v1.LogRecordJson} record @param {string} name Stem of a downloaded file's name. */
export function recordViewer(record, name) {
  const { key, value, headers, timestampMs, deliverAtMs, ttlMs } = record;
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
    ["Value", !value && brief(value, "none: this record is a tombstone")],
  ];
  return h(
    "div.stack",
    facts(rows.filter(([, it]) => it)),
    value ? valueViewer(value, name) : null,
  );
}

/** One line, which tells absent bytes from empty ones. @param {string | undefined} base64 @param {string} absent */
export function brief(base64, absent, max = 160) {
  return base64 ? h("bdi", preview(base64, max)) : h("i.muted", base64 === "" ? "empty" : absent);
}

/** @param {string} base64 @param {string} name */
function valueViewer(base64, name) {
  const bytes = fromBase64(base64);
  const text = asText(bytes);
  const possible = formatsOf(bytes);
  const [best = "Hex"] = possible;
  const extension = { JSON: "json", Text: "txt" }[best] ?? "bin";
  const body = h("div.stack");
  /** @param {string} chosen */
  const show = (chosen) => {
    const pieces = possible.includes(chosen) && FORMATS[chosen]?.(bytes);
    fill(
      body,
      pieces ? portions(short(pieces), chosen) : h("p.muted", `This value is not valid ${chosen}.`),
    );
  };
  show(best);
  const bar = h(
    "div.row",
    segmented(
      "Format",
      Object.keys(FORMATS).map((it) => [it, it]),
      best,
      show,
    ),
    h("span.muted.grow", format.bytes(bytes.length)),
    button(text === undefined ? "Copy as base64" : "Copy value", () => copy(text ?? base64), {
      icon: "copy",
      small: true,
    }),
    button("Download", () => download(`${name}.${extension}`, bytes), {
      icon: "download",
      small: true,
    }),
  );
  return [bar, body];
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
