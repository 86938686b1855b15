// The figures of a table, and its compaction by partition.

import {
  badge,
  big,
  button,
  call,
  card,
  format,
  formDialog,
  h,
  kelda,
  may,
  notice,
  patch,
  poll,
  stats,
  table,
} from "../../kit.js";
import { operand } from "../topics/input.js";

/** @type {Record<string, [string, Tone]>} */
const HOLDS = {
  COMPACTION_HOLD_CONSUMER_GROUP: ["waits for a consumer group", "warn"],
  COMPACTION_HOLD_AGE: ["the rest is too young", "muted"],
  COMPACTION_HOLD_DISK: ["a disk is too full", "bad"],
  COMPACTION_HOLD_RESTORE: ["held after a restore", "warn"],
  COMPACTION_HOLD_FAILURE: ["failed: see the leader's log", "bad"],
};

/** @type {Column<v1.TablePartitionJson>[]} */
const COLUMNS = [
  { title: "Partition", cell: (it) => it.partition ?? 0 },
  {
    title: "State",
    cell: ({ compacting, progressPercent = 0, hold = "" }) =>
      compacting
        ? badge(`compacting, ${progressPercent}%`, "info")
        : badge(...(HOLDS[hold] ?? ["idle"])),
  },
  {
    title: "Records kept",
    numeric: true,
    wide: true,
    cell: (it) => format.count(it.compactedRecords),
  },
  { title: "Their size", numeric: true, wide: true, cell: (it) => format.bytes(it.compactedBytes) },
  {
    title: "Records since",
    numeric: true,
    cell: (it) => format.count(big(it.endOffset) - big(it.compactedOffset)),
  },
];

/** @param {View} view @param {v1.TopicJson} topic */
export function tableState(view, { name: topic = "", id: topicId, config = {} }) {
  const [figures, list] = [h("div.stack"), table({ label: "Compaction", columns: COLUMNS })];
  const live = poll(view.signal, async (signal) => {
    const { partitions = [] } = await call(
      "TableService/DescribeTable",
      { topic, topicId },
      { signal },
    );
    patch(figures, config.keyIndex && indexFigures(partitions));
    list.set(partitions);
  });
  const compact = () =>
    formDialog({
      title: `Compact ${topic}`,
      intro: "This starts a pass, which deletes the older records of each key.",
      submit: "Compact",
      command: () => kelda("topic", "compact", operand(topic)),
      async run() {
        await call("TableService/CompactTopic", { topic, topicId });
        return "Requested a pass";
      },
    }).then(live.refresh);
  const actions = may("manage", "topic", topic) && button("Compact now", compact);
  return {
    refresh: live.refresh,
    summary: [live.status, figures],
    compaction: config.compact && card({ title: "Compaction", actions, flush: true }, list.element),
  };
}

/** @param {v1.TablePartitionJson[]} partitions */
function indexFigures(partitions) {
  /** @param {"keyCount" | "indexBytes" | "misplacedRecords"} name */
  const sum = (name) => partitions.reduce((sum, it) => sum + big(it[name]), 0n);
  const isLoaded = partitions.every((it) => it.keyCount !== undefined);
  const misplaced = sum("misplacedRecords");
  return [
    stats([
      { label: "Keys", value: isLoaded ? format.count(sum("keyCount")) : "–" },
      { label: "Index memory", value: format.bytes(sum("indexBytes")) },
    ]),
    misplaced > 0n &&
      notice(
        "warn",
        `The index leaves out ${format.plural(misplaced, "record")} in the wrong partition`,
      ),
    partitions.some((it) => it.hasLostRecords) &&
      notice("bad", "Records are lost: see kelda topic compact --accept-loss"),
  ];
}
