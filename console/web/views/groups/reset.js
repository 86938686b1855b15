// Moves a consumer group to exactly the offsets that the preview has shown.

import { big, call, format, formDialog, h, notice, parseDuration, table } from "../../kit.js";
import { command, isQueue, known, placeOf, sum, whole } from "./words.js";

const TARGETS = [
  ["earliest", "The oldest record"],
  ["latest", "The end"],
  ["ago", "Some time ago"],
  ["time", "A point in time"],
  ["offset", "An offset"],
];

/** @param {string} group @param {v1.DescribeGroupResponseJson} state */
export function resetDialog(group, state) {
  const ids = new Map(state.partitions?.map((it) => [it.position?.topic ?? "", it.topicId]));
  const isActive = state.members || state.partitions?.some((it) => it.leasedRecords);
  /** @type {v1.ResetOffsetsRequestJson} */
  let approved = {};
  return formDialog({
    title: `Reset ${group}`,
    fields: fields([...ids.keys()]),
    submit: "Reset",
    confirm: group,
    command: (values) =>
      command("group reset", [group], { ...read(values).flags, "topic-id": ids.get(values.topic) }),
    async preview(values, signal) {
      const request = { ...read(values).request, group, topicId: ids.get(values.topic) };
      const { resets } = await call(
        "GroupService/ResetOffsets",
        { ...request, dryRun: true },
        { signal },
      );
      signal.throwIfAborted();
      if (!resets) throw new Error("There is nothing to reset: none of its topics exists.");
      const previewed = resets.map(({ topic, partition, toOffset }) => ({
        topic,
        partition,
        toOffset,
      }));
      approved = { ...request, previewed };
      const advice = h("p", "Stop its workers first, or choose to end their sessions and leases.");
      return [
        effects(resets, isQueue(state.group ?? {})),
        isActive && !request.force && notice("warn", "This consumer group is in use", advice),
      ];
    },
    async run() {
      const { resets = [] } = await call("GroupService/ResetOffsets", approved, {
        timeoutMs: 30_000,
      });
      return `Reset ${format.plural(resets.length, "partition")} of ${group}`;
    },
  });
}

/** @param {string[]} topics @returns {Field[]} */
function fields(topics) {
  const options = [["", "All topics"], ...topics.map((it) => [it, it])];
  /** @param {string} name */
  const target = (name) => ({
    name,
    half: true,
    when: (/** @type {Values} */ it) => it.to === name,
  });
  return [
    { name: "to", label: "Move to", type: "select", options: TARGETS, half: true },
    { ...target("ago"), label: "How long ago", value: "1h" },
    { ...target("time"), label: "Local time", type: "datetime-local" },
    { ...target("offset"), label: "Offset" },
    { name: "topic", label: "Topic", type: "select", options, half: true },
    {
      name: "partition",
      label: "Partition",
      placeholder: "All",
      half: true,
      when: (it) => it.topic !== "",
    },
    { name: "force", label: "End sessions and leases", type: "checkbox" },
  ];
}

/** The form as a request, and as flags of the command. @param {Values} values */
function read(values) {
  const [target, flags] = targetOf(values);
  const [topic, force] = [values.topic, Boolean(values.force)];
  const partition = topic && values.partition.trim() && whole(values.partition, "partition");
  return {
    request: { ...target, topic, partitions: partition ? [Number(partition)] : [], force },
    flags: { ...flags, topic, partition, force },
  };
}

/** @param {Values} values @returns {[v1.ResetOffsetsRequestJson, Values]} */
function targetOf({ to, ago, time, offset }) {
  if (to === "ago") {
    const ms = parseDuration(ago);
    return [{ agoMs: String(ms) }, { ago: /^\d+[smhd]$/.test(ago) ? ago : `${ms}ms` }];
  }
  if (to === "time") {
    const date = new Date(time);
    if (Number.isNaN(date.getTime())) throw new Error("Enter a date and a time.");
    return [
      { position: { timestampMs: String(date.getTime()) } },
      { to: `@${date.toISOString()}` },
    ];
  }
  if (to === "offset") {
    const position = { offset: whole(offset, "offset") };
    return [{ position }, { to: position.offset }];
  }
  return [
    { position: { boundary: to === "latest" ? "BOUNDARY_LATEST" : "BOUNDARY_EARLIEST" } },
    { to },
  ];
}

/** @param {v1.OffsetResetJson[]} resets @param {boolean} queue */
function effects(resets, queue) {
  const dropped = sum(resets, (it) => it.droppedRecords);
  const waiting = sum(resets, (it) => it.droppedWaitingRecords);
  const kept = sum(resets, (it) => it.keptRecords);
  const again = sum(resets, (it) => {
    const back = big(it.fromOffset) - big(it.toOffset);
    return back > 0n ? back : 0n;
  });
  /** @type {Table<v1.OffsetResetJson>} */
  const grid = table({
    label: "Preview",
    pageSize: 6,
    columns: [
      { title: "Partition", cell: (it) => placeOf(it) },
      { title: "From", numeric: true, cell: (it) => known(it.fromOffset) },
      { title: "To", numeric: true, cell: (it) => format.count(it.toOffset) },
      { title: "Dropped", numeric: true, cell: (it) => format.count(it.droppedRecords) },
    ],
  });
  grid.element.classList.add("dense");
  grid.set(resets);
  const details = h(
    "p",
    waiting > 0n && `Scheduled or waiting for a retry among them: ${format.count(waiting)}. `,
    // A queue stands at its oldest unsettled record, so the offsets do not tell how many are done.
    queue
      ? "All records from the new offsets on are delivered, even if they were acked. "
      : again > 0n && `Reads ${format.plural(again, "record")} again. `,
    kept > 0n && `Keeps ${format.plural(kept, "earlier unsettled record")}.`,
  );
  const title = dropped
    ? `Drops ${format.plural(dropped, "unprocessed record")}`
    : "Drops no records";
  return [notice(dropped ? "bad" : "info", title, details), grid.element];
}
