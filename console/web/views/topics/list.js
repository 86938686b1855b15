// The list of topics. Only the visible rows are measured, unless the order needs the figures of all.

import {
  badge,
  big,
  call,
  card,
  empty,
  Finder,
  format,
  h,
  link,
  may,
  needsHistory,
  poll,
  sparkline,
  table,
} from "../../kit.js";
import { measure } from "./rates.js";

/** @typedef {v1.TopicJson & {name: string, stats?: import("./rates.js").Measured}} Row */
/** @typedef {Map<string | undefined, import("./rates.js").Measured>} Figures By the id of the topic. */

const CALL_TOPICS_MAX = 100;
/** Work on all rows is repeated the more rarely the more rows there are. */
const AGE_MS_PER_ROW = 10;
const LISTING_MS_MAX = 30_000;
const MEASURING_MS_MAX = 15_000;

/** It has the state of consumer groups, and no records. */
export const GROUPS_TOPIC = "__groups";
const isInternal = (name = "") => ["__audit", GROUPS_TOPIC].includes(name) || name.includes("~");

/** @param {View} view @param {string} section Where the names lead. */
export function topicList(view, section) {
  /** @type {Figures} */
  const measured = new Map();
  let whole = { text: "", at: -Infinity };
  const list = table({
    label: "Topics",
    view,
    columns: columns(section),
    onPage: () => live.refresh(),
    empty: () =>
      finder.text
        ? empty("No match", `No name of a topic contains “${finder.text}”.`)
        : empty(
            "No topics",
            "Topics appear here if you may see them.",
            may("create", "topic") && link("Create a topic", ["topics"], { create: 1 }),
          ),
  });
  /** @type {Finder<v1.TopicJson>} */
  const finder = new Finder(view, {
    by: "prefix",
    grid: list,
    nameOf: (it) => it.name,
    changed: () => live.refresh(),
    async list(page, prefix, signal) {
      const answer = await call("TopicService/ListTopics", { ...page, prefix }, { signal });
      return [answer.topics, answer.nextPageToken];
    },
  });
  const live = poll(view.signal, async (signal) => {
    const { rows, next } = await finder.find(
      signal,
      Math.min(LISTING_MS_MAX, AGE_MS_PER_ROW * finder.size),
    );
    rows.sort((a, b) => Number(isInternal(a.name)) - Number(isInternal(b.name)));
    const show = () =>
      list.set(
        rows.map((it) => ({ name: "", ...it, stats: measured.get(it.id) })),
        next,
      );
    show();
    const ageMsMax = Math.min(MEASURING_MS_MAX, AGE_MS_PER_ROW * rows.length);
    const now = { text: finder.text, at: performance.now() };
    const isAll =
      list.sortedBy?.isMeasured && (now.text !== whole.text || now.at - whole.at > ageMsMax);
    await measureAll(isAll ? rows : list.visible(), measured, signal);
    if (isAll) whole = now;
    const ids = new Set(rows.map((it) => it.id));
    for (const id of measured.keys()) if (!ids.has(id)) measured.delete(id);
    show();
  });
  return [
    live.status,
    finder.note,
    card({ flush: true }, h("div.toolbar", finder.box), list.element),
  ];
}

/** @param {v1.TopicJson[]} rows @param {Figures} measured @param {AbortSignal} signal */
async function measureAll(rows, measured, signal) {
  for (let start = 0; start < rows.length; start += CALL_TOPICS_MAX) {
    const topics = rows.slice(start, start + CALL_TOPICS_MAX).map((it) => it.name ?? "");
    const at = performance.now();
    const withHistory =
      rows.length <= CALL_TOPICS_MAX && rows.some((it) => needsHistory(measured.get(it.id)?.at));
    const stats = await call("StatsService/GetTopicStats", { topics, withHistory }, { signal });
    for (const it of stats.topics ?? [])
      measured.set(it.topicId, measure(measured.get(it.topicId), it, at));
  }
}

/** @param {(stats: import("./rates.js").Measured) => Numeric | undefined} figure */
const byFigure = (figure) => ({
  isMeasured: true,
  sort: (/** @type {Row} */ { stats }) => stats && figure(stats),
});

/** @param {string} section @returns {Column<Row>[]} */
function columns(section) {
  return [
    {
      title: "Name",
      sort: (it) => it.name,
      cell: (it) => h("div.row.topic-name", link(it.name, [section, it.name]), marks(it, it.stats)),
    },
    {
      title: "Partitions",
      sort: (it) => it.partitionCount,
      numeric: true,
      wide: true,
      cell: (it) => format.count(it.partitionCount),
    },
    {
      title: "Records in",
      ...byFigure((it) => it.recordRate),
      numeric: true,
      wide: true,
      cell: ({ stats }) => [
        stats?.trend.some(Boolean) && sparkline(stats.trend),
        h("span.topic-rate", known(stats?.recordRate, format.rate)),
      ],
    },
    {
      title: "Bytes in",
      ...byFigure((it) => it.byteRate),
      numeric: true,
      wide: true,
      cell: ({ stats }) => known(stats?.byteRate, format.byteRate),
    },
    {
      title: "Records",
      ...byFigure((it) => big(it.records)),
      numeric: true,
      cell: ({ stats }) => sum(stats, format.count(stats?.records)),
    },
    {
      title: "Size",
      ...byFigure((it) => big(it.sizeBytes)),
      numeric: true,
      cell: ({ stats }) => sum(stats, format.bytes(stats?.sizeBytes)),
    },
    {
      title: "Retention",
      wide: true,
      cell: (it) => retention(it),
      sort: ({ config }) => (big(config?.retentionMs) < 0n ? Infinity : big(config?.retentionMs)),
    },
    {
      title: "Consumer groups",
      wide: true,
      cell: ({ stats }) => groups(stats),
      ...byFigure((it) => it.groupCount ?? 0),
    },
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
export function marks({ name, restore, schema, config }, stats) {
  const missing = stats?.missingPartitionCount ?? 0;
  return [
    isInternal(name) && badge("internal"),
    config?.compact && badge("compacted", "info"),
    config?.keyIndex && badge("key index", "info"),
    config?.tiered && badge("tiered", "info"),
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
