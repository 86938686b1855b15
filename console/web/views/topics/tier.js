// The two tiers of a topic that is or was tiered.

import { badge, card, facts, format } from "../../kit.js";
import { fact, TIERING } from "./settings.js";

/** An upload that is due takes seconds. */
const BEHIND_MS = 60_000;

/** @param {v1.TopicJson} topic @param {v1.TopicTierJson} tier */
export function tierCard({ config = {} }, tier) {
  const lagMs = Number(tier.uploadLagMs ?? 0);
  const lag = lagMs ? format.duration(lagMs) : "none";
  return card(
    { title: "Tiers", hint: config.tiered ? "Recent records are in both" : "Uploads are off" },
    facts([
      ["On disk", format.bytes(tier.localBytes)],
      ["Uploaded", format.bytes(tier.uploadedBytes)],
      ["Not uploaded", format.bytes(tier.pendingBytes)],
      ["Upload lag", lagMs > BEHIND_MS ? badge(lag, "warn") : lag],
      ...(config.tiered ? TIERING.map((it) => fact(it, config)) : []),
    ]),
  );
}
