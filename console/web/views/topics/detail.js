// One topic: its figures, settings, consumer groups and partitions.

import {
  badge,
  button,
  call,
  card,
  chart,
  facts,
  format,
  h,
  href,
  link,
  may,
  needsHistory,
  notice,
  page,
  patch,
  poll,
  stats,
  table,
  tabs,
} from "../../kit.js";
import { alterTopic, deleteTopic } from "./actions.js";
import { GROUPS_TOPIC, known, marks, retention, sum } from "./list.js";
import { measure, ratesOf } from "./rates.js";
import { COMPACTION, fact, LIMITS } from "./settings.js";
import { tierCard } from "./tier.js";
import { trimTopic } from "./trim.js";

/** GetTopic and ListNodes cost more the more partitions there are, so an idle topic asks rarely. */
const IDLE_MS = 15_000;
const NODES_MS = 60_000;

/** @type {Record<string, Tone>} */
const TONES = { "in sync": "ok", behind: "warn", closed: "bad", damaged: "bad", silent: "bad" };

/** @param {string} name @param {string} current */
export function topicTabs(name, current) {
  const paths = {
    Details: ["topics", name],
    Records: ["records", name],
    Table: ["topics", name, "table"],
    Schema: ["topics", name, "schema"],
  };
  return tabs(
    Object.entries(paths).map(([label, path]) => ({
      label,
      href: href(path),
      current: label === current,
    })),
  );
}

/** @param {View} view @param {string} name */
export function topicDetail(view, name) {
  /** @type {v1.TopicJson} */
  let topic = {};
  /** @type {import("./rates.js").Measured | undefined} */
  let measured;
  const [subtitle, actions, figures, cards] = [h("div.row"), h("div.row"), h("div"), h("div.grid")];
  const records = chart({
    title: "Records",
    series: ["In"],
    format: format.rate,
    key: `topic/records/${name}`,
  });
  const bytes = chart({
    title: "Bytes",
    series: ["In"],
    format: format.byteRate,
    key: `topic/bytes/${name}`,
  });
  const partitions = partitionTable(view, name, () => topic.partitions ?? []);
  const body = h(
    "div.stack",
    { hidden: true },
    figures,
    h("div.grid", records.element, bytes.element),
    cards,
    card({ title: "Partitions", flush: true }, partitions.element),
  );
  let describedAt = -Infinity;

  const live = poll(view.signal, async (signal) => {
    const at = performance.now();
    const request = { topics: [name], withHistory: needsHistory(measured?.at) };
    const answer = await call("StatsService/GetTopicStats", request, { signal });
    const [before, now] = [measured, answer.topics?.[0]];
    measured = now && measure(before, now, at);
    for (const [index, it] of [records, bytes].entries()) {
      if (now?.history) it.setHistory(now.history, (sample) => [ratesOf(sample)[index]]);
      else it.add([[measured?.recordRate, measured?.byteRate][index]]);
    }
    if (at - describedAt > IDLE_MS || signature(before) !== signature(now)) {
      describedAt = -Infinity;
      topic =
        (await call("TopicService/GetTopic", { name, topicId: topic.id }, { signal })).topic ?? {};
      describedAt = at;
    }
    patch(
      subtitle,
      `${format.plural(topic.partitionCount, "partition")} · ${format.plural(topic.replicationFactor, "replica")} each`,
      marks(topic, now),
    );
    patch(actions, may("manage", "topic", name) && buttons(topic, refresh));
    patch(figures, figuresOf(topic, measured));
    patch(cards, settingsCard(topic), groupsCard(answer), now?.tier && tierCard(topic, now.tier));
    partitions.set(topic.partitions ?? []);
    body.hidden = false;
  });

  function refresh() {
    describedAt = -Infinity;
    live.refresh();
  }

  return page(
    { title: name, subtitle, actions, crumbs: [["Topics", href(["topics"])]] },
    topicTabs(name, "Details"),
    live.status,
    body,
  );
}

/** @param {v1.TopicStatsJson} it */
const signature = (it = {}) =>
  [it.topicId, it.records, it.producedRecords, it.missingPartitionCount].join();

/** @param {v1.TopicJson} topic @param {() => void} refresh */
const buttons = (topic, refresh) => [
  button("Alter", () => alterTopic(topic).then(refresh), { icon: "edit" }),
  topic.name !== GROUPS_TOPIC && button("Trim", () => trimTopic(topic).then(refresh)),
  topic.name !== GROUPS_TOPIC &&
    button("Delete", () => deleteTopic(topic), { kind: "danger", icon: "trash" }),
];

/** @param {v1.PartitionInfoJson} partition */
const isWell = ({ leaderId, replicas = [] }) =>
  Boolean(leaderId) && replicas.every((it) => it.state === "REPLICA_STATE_IN_SYNC");

/** @param {v1.TopicJson} topic @param {import("./rates.js").Measured} [now] */
function figuresOf({ partitions = [] }, now) {
  const well = partitions.filter(isWell).length;
  return stats([
    { label: "Records", value: sum(now, format.count(now?.records)) },
    { label: "Size", value: sum(now, format.bytes(now?.sizeBytes)) },
    { label: "Records in", value: known(now?.recordRate, format.rate) },
    {
      label: "Partitions in sync",
      value: `${format.count(well)} of ${format.count(partitions.length)}`,
      tone: well < partitions.length ? "warn" : undefined,
    },
  ]);
}

/** @param {v1.TopicJson} topic */
function settingsCard({ id, name, createTime, config = {} }) {
  return card(
    { title: "Settings" },
    facts([
      ["Retention", retention({ name, config })],
      ...LIMITS.filter((it) => !it.name.startsWith("retention")).map((it) => fact(it, config)),
      ...(config.compact ? COMPACTION : []).map((it) => fact(it, config)),
      createTime && ["Created", format.time(Date.parse(createTime))],
      ["Topic id", id],
    ]),
  );
}

/** @param {v1.GetTopicStatsResponseJson} answer */
function groupsCard({ topics = [], groupsIncomplete }) {
  const { groups = [], groupCount = 0 } = topics[0] ?? {};
  const lines = groups.map(({ group = "", lagRecords }) =>
    h(
      "div.row",
      h("span.grow.wrap", link(group, ["groups", group])),
      h("span.muted", "lag"),
      h("b", known(lagRecords, format.count)),
    ),
  );
  const hint =
    groupCount > groups.length &&
    `The ${groups.length} of ${format.count(groupCount)} that lag most`;
  return card(
    { title: "Consumer groups", hint },
    lines,
    groupsIncomplete
      ? notice("warn", "Some may be missing: a coordinator has not answered")
      : !groupCount && h("p.muted", "No consumer group reads this topic."),
  );
}

/** @param {View} view @param {string} topic @param {() => v1.PartitionInfoJson[]} rows */
function partitionTable(view, topic, rows) {
  /** @type {v1.NodeJson[]} */
  let nodes = [];
  const nameOf = (id = "") => nodes.find((it) => it.id === id)?.name ?? `#${id}`;
  const list = table({ label: "Partitions", columns: partitionColumns(topic, nameOf) });
  const load = async (/** @type {AbortSignal} */ signal) => {
    nodes = (await call("ClusterService/ListNodes", {}, { signal })).nodes ?? [];
    list.set(rows());
  };
  poll(view.signal, load, { everyMs: NODES_MS });
  return list;
}

/** @param {string} topic @param {(id?: string) => string} nameOf @returns {Column<v1.PartitionInfoJson>[]} */
function partitionColumns(topic, nameOf) {
  /** @param {v1.ReplicaJson} replica */
  const replicaBadge = ({ nodeId, state, behindBytes }) => {
    const word = format.label(state, "REPLICA_STATE_") || "unknown";
    const lack = word === "behind" && behindBytes && ` by ${format.bytes(behindBytes)}`;
    return badge(`${nameOf(nodeId)} ${word}${lack || ""}`, TONES[word]);
  };
  return [
    {
      title: "Partition",
      cell: ({ partition = 0 }) => link(partition, ["records", topic], { partition }),
      sort: (it) => it.partition ?? 0,
    },
    {
      title: "Leader",
      cell: (it) => (it.leaderId ? nameOf(it.leaderId) : badge("no leader", "bad")),
      sort: (it) => nameOf(it.leaderId),
    },
    {
      title: "Replicas",
      cell: (it) => h("div.row", it.replicas?.map(replicaBadge)),
      sort: (it) => Number(isWell(it)),
    },
    {
      title: "Start offset",
      numeric: true,
      wide: true,
      cell: (it) => known(it.logStartOffset, format.count),
    },
    {
      title: "End offset",
      numeric: true,
      wide: true,
      cell: (it) => known(it.endOffset, format.count),
    },
    {
      title: "Size",
      numeric: true,
      wide: true,
      cell: (it) => known(it.sizeBytes, format.bytes),
      sort: (it) => Number(it.sizeBytes ?? 0),
    },
  ];
}
