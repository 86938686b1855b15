// One page of topics. Only its rows are asked for, so the number of topics does not matter.

import {
  badge,
  big,
  call,
  card,
  empty,
  format,
  h,
  link,
  may,
  poll,
  searchBox,
  sparkline,
  table,
} from "../../kit.js";
import { measure } from "./rates.js";

/** @typedef {v1.TopicJson & {name: string, stats?: import("./rates.js").Measured}} Row */

/** It has the state of consumer groups, and no records. */
export const GROUPS_TOPIC = "__groups";
const isInternal = (name = "") => ["__audit", "__idempotency~claims", GROUPS_TOPIC].includes(name);

/** @param {View} view @param {string} section Where the names lead. */
export function topicList(view, section) {
  const prefix = () => view.query.get("prefix") ?? "";
  /** @type {Map<string | undefined, import("./rates.js").Measured>} */
  let measured = new Map();
  const list = table({
    label: "Topics",
    columns: columns(section),
    onPage: () => live.refresh(),
    empty: () =>
      prefix()
        ? empty("No topic starts with this", "Check the case, or shorten the prefix.")
        : empty(
            "No topics",
            "Topics appear here if you may see them.",
            may("create", "topic") && link("Create a topic", ["topics"], { create: 1 }),
          ),
  });
  const live = poll(view.signal, async (signal) => {
    const request = { prefix: prefix(), pageSize: 50, pageToken: list.token };
    const { topics = [], nextPageToken = "" } = await call("TopicService/ListTopics", request, {
      signal,
    });
    topics.sort((a, b) => Number(isInternal(a.name)) - Number(isInternal(b.name)));
    const show = () =>
      list.set(
        topics.map((it) => ({ name: "", ...it, stats: measured.get(it.id) })),
        nextPageToken,
      );
    show();
    if (!topics.length) return;
    const at = performance.now();
    const stats = await call(
      "StatsService/GetTopicStats",
      { topics: topics.map((it) => it.name ?? "") },
      { signal },
    );
    measured = new Map(
      stats.topics?.map((it) => [it.topicId, measure(measured.get(it.topicId), it, at)]),
    );
    show();
  });
  const search = searchBox("Filter by prefix", prefix(), (text) => {
    view.setQuery({ prefix: text.trim() });
    list.reset();
    live.refresh();
  });
  return [live.status, card({ flush: true }, h("div.toolbar", search), list.element)];
}

/** @param {string} section @returns {Column<Row>[]} */
function columns(section) {
  return [
    {
      title: "Name",
      cell: (it) => h("div.row.topic-name", link(it.name, [section, it.name]), marks(it, it.stats)),
    },
    {
      title: "Partitions",
      numeric: true,
      wide: true,
      cell: (it) => format.count(it.partitionCount),
    },
    {
      title: "Records in",
      numeric: true,
      wide: true,
      cell: ({ stats }) => [
        stats?.trend.some(Boolean) && sparkline(stats.trend),
        h("span.topic-rate", known(stats?.recordRate, format.rate)),
      ],
    },
    {
      title: "Bytes in",
      numeric: true,
      wide: true,
      cell: ({ stats }) => known(stats?.byteRate, format.byteRate),
    },
    {
      title: "Records",
      numeric: true,
      cell: ({ stats }) => sum(stats, format.count(stats?.records)),
    },
    {
      title: "Size",
      numeric: true,
      cell: ({ stats }) => sum(stats, format.bytes(stats?.sizeBytes)),
    },
    { title: "Retention", wide: true, cell: (it) => retention(it) },
    { title: "Consumer groups", wide: true, cell: ({ stats }) => groups(stats) },
  ];
}

/** @param {v1.TopicStatsJson} stats */
function groups({ groups = [], groupCount = 0 } = {}) {
  const links = groups.slice(0, 2).map(({ group = "" }) => link(group, ["groups", group]));
  return h(
    "div.row",
    links,
    h("span.muted", groupCount > 2 ? `+${groupCount - 2}` : !groupCount && "–"),
  );
}

/** @param {Numeric | undefined} value @param {(value: Numeric) => string} write */
export const known = (value, write) => (value === undefined ? "–" : write(value));

/** A sum over the partitions that have answered. @param {v1.TopicStatsJson | undefined} stats @param {string} text */
export const sum = (stats, text) =>
  !stats ? "–" : stats.missingPartitionCount ? `≥ ${text}` : text;

/** @param {v1.TopicJson} topic @param {v1.TopicStatsJson} [stats] */
export function marks({ name, restore, schema }, stats) {
  const missing = stats?.missingPartitionCount ?? 0;
  return [
    isInternal(name) && badge("internal"),
    schema && badge(`schema v${schema.version}`, "info"),
    restore?.state === "RESTORE_STATE_RESTORING" && badge("restoring", "info"),
    restore?.state === "RESTORE_STATE_HELD" && badge("retention held", "warn"),
    missing > 0 && badge(`${format.plural(missing, "partition")} silent`, "warn"),
  ];
}

/** @param {v1.TopicJson} topic */
export function retention({ name, config = {} }) {
  if (name === GROUPS_TOPIC) return "–";
  const { retentionMs, retentionBytes, keepUntilSettled } = config;
  const limits = [
    keepUntilSettled ? "until settled" : big(retentionMs) >= 0n && format.duration(retentionMs),
    big(retentionBytes) >= 0n && format.bytes(retentionBytes),
  ];
  return limits.filter(Boolean).join(" · ") || "forever";
}
