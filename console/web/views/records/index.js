// #/records/TOPIC shows records. With only `partition` and `offset`, the address opens that record.

import {
  badge,
  button,
  call,
  codeBlock,
  copy,
  dialog,
  empty,
  fill,
  follow,
  format,
  fromBase64,
  h,
  href,
  kelda,
  loading,
  may,
  page,
} from "../../kit.js";
import { jsonLine } from "../../values/bytes.js";
import { namesOf } from "../../values/descriptors.js";
import { decoder } from "../../values/typed.js";
import { brief, recordViewer } from "../../values/viewer.js";
import { topicTabs } from "../topics/detail.js";
import { flag, operand, parsePartitions } from "../topics/input.js";
import { GROUPS_TOPIC, topicList } from "../topics/list.js";
import { FieldColumns } from "./columns.js";
import { choice, explorer } from "./explorer.js";
import { fates } from "./fates.js";
import { matcher, SCOPES } from "./match.js";
import { produceRecord } from "./produce.js";
import { wholeRecord } from "./read.js";

/**
 * @typedef {import("./read.js").Row} Row
 * @typedef {import("./read.js").Source} Source
 */

/** @param {View} view */
export default function (view) {
  const [name] = view.path;
  if (!name)
    return page(
      { title: "Records", subtitle: "Choose a topic to read, search or follow." },
      topicList(view, "records"),
    );
  const [body, actions] = [h("div.stack"), h("div.row")];
  const { status } = follow(view.signal, async (signal) => {
    if (name === GROUPS_TOPIC)
      return fill(body, empty("No records", "This topic holds the state of consumer groups."));
    const { topic = {} } = await call("TopicService/GetTopic", { name }, { signal });
    const decode = topic.schema || name.endsWith(".dlq") ? decoder(name) : undefined;
    const whole = {
      topic: name,
      topicId: topic.id,
      partitions: [],
      decode,
      isCompacted: topic.config?.compact,
    };
    const jsonNames = topic.schema ? await jsonNamesOf(name, signal) : new Map();
    const { element, refresh } = topicExplorer(view, whole, jsonNames);
    const produce = async () => (await produceRecord(topic)) && refresh();
    fill(body, element);
    fill(
      actions,
      may("produce", "topic", name) &&
        name !== "__audit" &&
        button("Produce", produce, { kind: "primary", icon: "send" }),
    );
    const { from, partition, offset } = Object.fromEntries(view.query);
    if (!from && [partition, offset].every((it) => /^\d+$/.test(it))) {
      openRecord(whole, { partition: Number(partition), offset: BigInt(offset) });
    }
  });
  const subtitle = "Reading here leases and commits nothing.";
  return page(
    { title: name, subtitle, actions, crumbs: [["Records", href(["records"])]] },
    topicTabs(name, "Records"),
    status,
    body,
  );
}

/** @param {string} topic @param {AbortSignal} signal */
async function jsonNamesOf(topic, signal) {
  const { version } = await call("SchemaService/GetSchema", { topic }, { signal });
  return namesOf(fromBase64(version?.schema?.descriptorSet)).jsonNames;
}

/** @param {View} view @param {Source} whole @param {Map<string, string>} jsonNames */
function topicExplorer(view, whole, jsonNames) {
  const { topic } = whole;
  const get = (name = "") => view.query.get(name) ?? "";
  const partitions = () => parsePartitions(get("partition"));
  const fields = new FieldColumns(topic, jsonNames, () => get("filter"));
  return explorer(view, {
    label: "Records",
    modes: ["Newest", "Oldest", "Offset", "Time", "Live"],
    filters: [
      choice("in", "Search in", SCOPES),
      h("input", {
        name: "partition",
        "aria-label": "Partition",
        placeholder: "All partitions",
        inputmode: "numeric",
      }),
    ],
    expression: h("input.mono.record-filter", {
      name: "filter",
      "aria-label": "Filter",
      placeholder: "CEL filter, such as value.total > 100",
      spellcheck: "false",
    }),
    columns: (rows) => columns(whole, fields.columns(rows)),
    chooseColumns: (changed) => fields.choose(changed),
    source: () => ({
      ...whole,
      partitions: partitions(),
      match: matcher(get("q"), get("in")),
      filter: get("filter"),
      pick: fields.picker(),
    }),
    command: ({ word, isLive }) =>
      kelda(
        "consume",
        operand(
          topic,
          flag("partition", partitions().join()),
          flag("from", word),
          flag("filter", get("filter")),
          isLive && "--follow",
        ),
      ),
    line: (record, row) => jsonLine(record, { topic, ...row }),
  });
}

/** @param {Source} whole @param {Column<Row>[]} fields @returns {Column<Row>[]} */
function columns(whole, fields) {
  // A narrow screen has no room for both the fields and what they stand for.
  const wide = fields.some((it) => !it.wide);
  return [
    { title: "Partition", numeric: true, wide: true, cell: (it) => it.partition },
    { title: "Offset", numeric: true, cell: (it) => opener(whole, it, String(it.offset)) },
    { title: "Time", wide: true, cell: (it) => format.time(it.record.timestampMs) },
    {
      title: "Key",
      wide,
      cell: (it) => h("div.mono.truncate.record-key", brief(it.record.key, "none", 60)),
    },
    ...fields,
    { title: "Value", wide, cell: valueCell },
    { title: "Size", numeric: true, wide: true, cell: (it) => format.bytes(it.size) },
  ];
}

/** @param {Row} row */
function valueCell({ record: { value, json, error } }) {
  const mark = error && [badge("raw", "warn"), " "];
  return h("div.mono.truncate.record-line", mark, brief(json ?? value, "tombstone"));
}

/** The button that opens a row. @param {Source} source @param {Row} row @param {string} text */
export function opener(source, row, text) {
  const title = `Open offset ${row.offset} of partition ${row.partition}`;
  return h(
    "button.record-opener",
    { type: "button", title, onclick: () => openRecord(source, row) },
    text,
  );
}

/** @param {Source} source @param {Parameters<typeof wholeRecord>[1]} row */
function openRecord(source, row) {
  const { topic, topicId } = source;
  const { partition, offset } = row;
  const closed = new AbortController();
  const body = h("div.stack", loading());
  const address = new URL(href(["records", topic], { partition, offset }), location.href).href;
  const { status } = follow(closed.signal, async (signal) => {
    const record = await wholeRecord(source, row, signal).finally(() => fill(body));
    fill(
      body,
      recordViewer(record, `${topic}-${partition}-${offset}`),
      may("describe", "group") &&
        fates({ topic, topicId, partition, offset: String(offset) }, closed.signal),
      codeBlock(
        kelda(
          "consume",
          operand(topic, "--partition", partition, "--from", offset, "--max", 1, "-o", "json"),
        ),
      ),
      h(
        "footer.row",
        button("Copy record", () => copy(jsonLine(record, { topic, ...row })), {
          icon: "copy",
          small: true,
        }),
        button("Copy link", () => copy(address), { icon: "copy", small: true }),
      ),
    );
  });
  dialog({ title: `Partition ${partition}, offset ${offset}`, wide: true }, status, body).onclose =
    () => closed.abort();
}
