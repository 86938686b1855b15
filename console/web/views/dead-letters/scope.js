// Says which dead letters a list or an action is about, and reads them.

import { big, call, RpcError, toBase64 } from "../../kit.js";

/**
 * The dead letters before `endOffset` that match `reason` and `key`, or only that at `offset`.
 * The end and the id keep an action away from dead letters that came later.
 * @typedef {{topicId?: string, endOffset: string}} End
 * @typedef {End & {group: string, offset?: string, reason?: string, key?: string}} Scope
 */

/** A call looks at about 4,000 records, however few of them match. */
const CALLS_MAX = 16;

/** @param {string} group @param {AbortSignal} signal @returns {Promise<End>} */
export async function endOf(group, signal) {
  try {
    const request = { topic: `${group}.dlq`, partitions: [0] };
    const { topicId, offsets } = await call("TopicService/ListOffsets", request, { signal });
    return { topicId, endOffset: offsets?.[0].endOffset ?? "0" };
  } catch (error) {
    // The topic comes with the first dead letter. Without a grant, the list names the right one.
    const codes = ["not_found", "permission_denied"];
    if (error instanceof RpcError && codes.includes(error.code)) return { endOffset: "0" };
    throw error;
  }
}

/** The fields that lists and redrives have in common. @param {Scope} scope */
export function selection({ group, topicId, offset = "0", reason, key }) {
  const name = `DEAD_LETTER_REASON_${reason?.toUpperCase() || "UNSPECIFIED"}`;
  const filter = {
    reason: /** @type {v1.DeadLetterReasonJson} */ (name),
    key: key ? toBase64(key) : undefined,
  };
  return { group, topicId, filter, startOffset: offset };
}

/**
 * Up to `max` dead letters, and the offset to go on at; that is empty after the last.
 * @param {Scope} scope @param {string} start @param {number} max @param {AbortSignal} signal
 */
export async function collect(scope, start, max, signal) {
  const isInside = (offset = "0") => big(offset) < big(scope.endOffset);
  /** @type {v1.DeadLetterJson[]} */
  const letters = [];
  let next = start || "0";
  for (let calls = 0; next && letters.length < max && calls < CALLS_MAX; calls++) {
    const request = { ...selection(scope), startOffset: next, pageSize: max - letters.length };
    const page = await call("GroupService/ListDeadLetters", request, { signal });
    letters.push(...(page.deadLetters ?? []).filter((it) => isInside(it.offset)));
    next = page.nextOffset && isInside(page.nextOffset) ? page.nextOffset : "";
  }
  return { letters, next };
}
