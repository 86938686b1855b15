// One dead letter with its record.

import {
  badge,
  big,
  call,
  dialog,
  empty,
  facts,
  fill,
  follow,
  format,
  h,
  RpcError,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { decoder } from "../../values/typed.js";
import { recordViewer } from "../../values/viewer.js";
import { recordLink, whole } from "../groups/words.js";
import { actionButtons } from "./actions.js";
import { endOf } from "./scope.js";

/** By their names on the command line. @type {Record<string, string>} */
export const REASONS = {
  nacked: "Its last attempt failed. Repair the worker, then retry it.",
  rejected: "A worker said that no attempt can succeed.",
  lease_expired: "The worker did not settle it in time. Extend the lease, or raise it.",
  member_lost: "The worker died or fell silent while it had this record.",
  retention: "Retention was about to delete it while it waited.",
  filter_failed: "The filter failed on it. Correct the filter, then retry it.",
};

/** @param {v1.DeadLetterJson} letter */
const reasonOf = ({ reason }) => format.label(reason, "DEAD_LETTER_REASON_");

/** @param {v1.DeadLetterJson} letter */
export const reasonBadge = (letter) =>
  badge(reasonOf(letter), reasonOf(letter) === "rejected" ? "bad" : "warn");

/** @param {v1.DeadLetterJson} it */
export const sourceOf = (it) =>
  recordLink({ topic: it.sourceTopic, partition: it.sourcePartition, offset: it.sourceOffset });

/**
 * @param {View} view @param {{group: string, offset: string, topicId?: string}} place
 * @param {() => void} changed
 */
export function letterDialog(view, place, changed) {
  const { group } = place;
  const closed = new AbortController();
  const body = h("div.stack");
  const live = follow(AbortSignal.any([view.signal, closed.signal]), async (signal) => {
    const offset = whole(place.offset, "offset");
    const topicId = place.topicId ?? (await endOf(group, signal)).topicId;
    const letter = await peek({ group, offset, topicId }, signal);
    if (!letter)
      return fill(
        body,
        empty("No dead letter here", "Someone may have retried, redriven or purged it."),
      );
    if (letter.schemaVersion) await decoder(letter.sourceTopic)([letter.record ?? {}], signal);
    const scope = { group, offset, topicId, endOffset: String(big(offset) + 1n) };
    const buttons = actionButtons(scope, () => {
      element.close();
      changed();
    });
    fill(
      body,
      circumstances(letter),
      recordViewer(letter.record ?? {}, `${group}.dlq-${offset}`),
      h("footer.row", buttons),
    );
  });
  const element = dialog({ title: `Dead letter ${place.offset}`, wide: true }, live.status, body);
  element.classList.add("letter");
  view.setQuery({ offset: place.offset });
  element.onclose = () => {
    closed.abort();
    view.setQuery({ offset: "" });
  };
}

/** @param {v1.PeekDeadLetterRequestJson} request @param {AbortSignal} signal */
async function peek(request, signal) {
  try {
    return (await call("GroupService/PeekDeadLetter", request, { signal })).deadLetter;
  } catch (error) {
    if (error instanceof RpcError && error.reason === "OFFSET_OUT_OF_RANGE") return undefined;
    throw error;
  }
}

/** @param {v1.DeadLetterJson} letter */
function circumstances(letter) {
  return facts([
    ["Reason", [reasonBadge(letter), " ", REASONS[reasonOf(letter).replace(" ", "_")]]],
    letter.detail !== undefined && ["Detail", h("bdi.mono.wrap", visible(letter.detail))],
    ["Attempts", format.count(letter.attempts)],
    ["Source", sourceOf(letter)],
    ["Given up", format.time(letter.deadTimeMs)],
  ]);
}
