// The dialog that deletes a topic's oldest records: exactly those that its preview has counted.

import { big, call, format, formDialog, h, kelda, notice } from "../../kit.js";
import { readersOf } from "../groups/readers.js";
import { flag, operand, parsePartitions, parseTime, parseWhole } from "./input.js";

/** Stands for all consumer groups that the user may not describe. */
const HIDDEN = "(hidden)";

/** @param {v1.TopicJson} topic */
export function trimTopic({ name = "", id: topicId, config }) {
  const target = { topic: name, topicId };
  /** @type {v1.DeleteRecordsRequestJson} */
  let previewed = target;
  return formDialog({
    title: `Trim ${name}`,
    intro: "This deletes the oldest records. It cannot be undone.",
    fields: [
      {
        name: "before",
        label: "Records to delete",
        type: "select",
        half: true,
        options: [
          ["time", "Before a time"],
          ["offset", "Before an offset"],
          ["latest", "All"],
        ],
      },
      { name: "partition", label: "Partition", placeholder: "all", half: true },
      {
        name: "time",
        label: "Local time",
        type: "datetime-local",
        value: format.time(Date.now() - 864e5),
        when: (it) => it.before === "time",
      },
      { name: "offset", label: "Offset", value: "0", when: (it) => it.before === "offset" },
    ],
    submit: "Trim",
    confirm: name,
    command: (values) =>
      kelda(
        "topic",
        "trim",
        operand(
          name,
          flag("before", cutOf(values).word),
          flag("partition", parsePartitions(values.partition).join()),
          flag("topic-id", topicId),
        ),
      ),
    async preview(values, signal) {
      const { partitions, summary } = await plan(target, values, signal);
      signal.throwIfAborted();
      previewed = { ...target, partitions };
      return [
        h("strong", summary),
        config?.compact &&
          h(
            "p",
            "These counts include records that compaction has removed. A key is deleted with its newest record.",
          ),
        await losses(previewed, signal),
      ];
    },
    async run() {
      await call("TopicService/DeleteRecords", previewed, { timeoutMs: 60_000 });
      return `Trimmed topic ${name}`;
    },
  });
}

/** @param {Values} values @returns {{word: string, offset?: bigint, position?: v1.StartPositionJson}} */
function cutOf(values) {
  if (values.before === "time") {
    const time = parseTime(values.time);
    return { word: `@${time.toISOString()}`, position: { timestampMs: String(time.getTime()) } };
  }
  const offset = values.before === "offset" ? parseWhole(values.offset, "offset") : undefined;
  return { word: String(offset ?? "latest"), offset, position: { boundary: "BOUNDARY_LATEST" } };
}

/** @param {v1.ListOffsetsRequestJson} target @param {Values} values @param {AbortSignal} signal */
async function plan(target, values, signal) {
  const { position, offset } = cutOf(values);
  const request = { ...target, position, partitions: parsePartitions(values.partition) };
  const { offsets = [] } = await call("TopicService/ListOffsets", request, { signal });
  let [deleted, held] = [0n, 0n];
  const partitions = offsets.map(({ partition = 0, ...found }) => {
    const [start, cut, end] = [found.logStartOffset, offset ?? found.offset, found.endOffset].map(
      big,
    );
    if (cut > end)
      throw new Error(`Partition ${partition} ends at offset ${end}. Give a lower offset.`);
    if (cut > start) deleted += cut - start;
    held += end - start;
    return { partition, beforeOffset: String(cut) };
  });
  const summary = `Deletes ${format.count(deleted)} of ${format.plural(held, "record")} in ${format.plural(offsets.length, "partition")}.`;
  return { partitions, summary };
}

/** @param {v1.PreviewTrimRequestJson} request @param {AbortSignal} signal */
async function losses(request, signal) {
  try {
    const { losses = [] } = await call("GroupService/PreviewTrim", request, { signal });
    return affected(losses, []) ?? notice("ok", "No consumer group loses a record");
  } catch (error) {
    return unknown("The losses of consumer groups are not known", error);
  }
}

/** Names all consumer groups of a topic that is to be deleted. @param {v1.PreviewTrimRequestJson} request @param {AbortSignal} signal */
export async function readersAndLosses(request, signal) {
  const [lost, readers] = await Promise.allSettled([
    call("GroupService/PreviewTrim", request, { signal }),
    readersOf(request.topic ?? "", signal),
  ]);
  const known = lost.status === "fulfilled" ? (lost.value.losses ?? []) : undefined;
  const found = readers.status === "fulfilled" ? readers.value : undefined;
  return [
    affected(known ?? [], found?.groups ?? []) ??
      (known && found && notice("ok", "No consumer group is known to read this topic")),
    found?.notes,
    lost.status === "rejected" &&
      unknown("The losses of consumer groups are not known", lost.reason),
    readers.status === "rejected" &&
      unknown("Further consumer groups may read this topic", readers.reason),
  ];
}

/** Deleting is the way out of a full disk, where coordinators may not answer. @param {string} title @param {unknown} error */
const unknown = (title, error) =>
  notice("warn", title, h("p", /** @type {Error} */ (error).message));

/** @param {v1.GroupLossJson[]} losses @param {v1.ConsumerGroupJson[]} readers */
function affected(losses, readers) {
  const lost = new Map(losses.map((it) => [it.group, it]));
  const members = new Map(readers.map((it) => [it.name, it.memberCount]));
  const names = new Set([...lost.keys(), ...members.keys()]);
  if (!names.size) return undefined;
  const lines = [...names].map((name) => {
    const { records, waitingRecords } = lost.get(name) ?? {};
    return h(
      "p",
      name === HIDDEN ? "Consumer groups that you may not describe" : name,
      records &&
        ` ${name === HIDDEN ? "lose" : "loses"} ${format.plural(records, "unprocessed record")}`,
      waitingRecords && `, ${format.count(waitingRecords)} of them scheduled or delayed`,
      members.get(name) && ` · ${format.plural(members.get(name), "member")}`,
    );
  });
  const title = `This affects ${names.has(HIDDEN) ? "at least " : ""}${format.plural(names.size, "consumer group")}`;
  return notice("warn", title, h("div.losses", { tabindex: 0 }, lines));
}
