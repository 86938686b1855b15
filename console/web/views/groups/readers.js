// Finds the consumer groups that read a topic, as far as the user may describe them.

import { call, format, h, listAll, may, RpcError } from "../../kit.js";
import { selects } from "./settings.js";

/** Consumer groups whose topics the list does not tell are asked one by one. */
const ASKED_MAX = 200;
const CALLS_AT_ONCE = 4;

/** @param {string} topic @param {AbortSignal} signal */
export async function readersOf(topic, signal) {
  let isDamaged = false;
  /** @type {import("../../kit.js").Lister<v1.ConsumerGroupJson>} */
  async function list(page) {
    const answer = await call("GroupService/ListGroups", page, { signal });
    isDamaged ||= Boolean(answer.damagedPartitions);
    return [answer.groups, answer.nextPageToken];
  }
  const [{ rows, isCut }, { topics, groupsIncomplete }] = await Promise.all([
    listAll(list, "", signal),
    call("StatsService/GetTopicStats", { topics: [topic] }, { signal }),
  ]);
  // The figures may be some time old, and name only those that lag most.
  const { groups: lagging = [], groupCount = 0 } = topics?.[0] ?? {};
  const found = new Set(
    rows.filter(
      ({ name, topics, addedPrefixes = [] }) =>
        selects(topics ?? {}, topic) ||
        addedPrefixes.some((prefix) => selects({ prefix }, topic)) ||
        lagging.some((it) => it.group === name),
    ),
  );
  const hasMore = groupsIncomplete || groupCount > lagging.length;
  // The list lacks a prefix unless the user may describe all of it.
  const hidesPrefixes = found.size < groupCount && !may("describe", "topic", "");
  const named = (/** @type {v1.ConsumerGroupJson} */ it) => it.topics?.names?.length ?? 0;
  const unclear = rows
    .filter((it) => hasMore && !found.has(it) && (!it.topics || hidesPrefixes))
    .sort((a, b) => named(a) - named(b));
  const waiting = unclear.slice(0, ASKED_MAX);
  async function ask() {
    for (let group = waiting.pop(); group; group = waiting.pop())
      if (await reads(group.name ?? "", topic, signal)) found.add(group);
  }
  await Promise.all(Array.from({ length: CALLS_AT_ONCE }, ask));
  const groups = rows.filter((it) => found.has(it));
  const isPartial = isCut || unclear.length > ASKED_MAX;
  const notes = [
    isPartial &&
      groupCount > groups.length &&
      `${format.count(groupCount - groups.length)} more are not named here.`,
    isDamaged && "Some may be missing: a partition of __groups is damaged.",
    !may("describe", "group", "") && "You see only the consumer groups that you may describe.",
  ];
  return { groups, notes: notes.map((it) => it && h("p.muted.small", it)) };
}

/** @param {string} group @param {string} topic @param {AbortSignal} signal */
async function reads(group, topic, signal) {
  try {
    const { partitions = [] } = await call("GroupService/DescribeGroup", { group }, { signal });
    return partitions.some((it) => it.position?.topic === topic);
  } catch (error) {
    if (error instanceof RpcError && error.code === "not_found") return false;
    throw error;
  }
}
