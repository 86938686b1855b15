// Reads an event of the audit log. A topic of that name from before may hold any records.

import { fromBase64 } from "../../core/parse.js";
import { asText, preview, visible } from "../../values/bytes.js";

/** The fields of the event as short, safe texts. @param {v1.LogRecordJson} record @returns {Partial<Values>} */
export function eventOf({ value }) {
  try {
    const event = JSON.parse(asText(fromBase64(value)) ?? "");
    if (typeof event.outcome === "string") {
      return Object.fromEntries(
        Object.entries(event).map(([name, it]) => [name, visible(String(it ?? "").slice(0, 200))]),
      );
    }
  } catch {
    // It is shown as it is.
  }
  return { outcome: "unreadable", detail: preview(value) };
}
