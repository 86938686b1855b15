// The overview: health, totals, charts and nodes.

import {
  big,
  call,
  card,
  chart,
  codeBlock,
  fill,
  follow,
  format,
  h,
  kelda,
  link,
  may,
  needsHistory,
  page,
  patch,
  poll,
  session,
  stats,
} from "../../kit.js";
import { troubledGroups } from "../groups/trouble.js";
import { firstSteps } from "../start/index.js";
import { watchNodes } from "./nodes.js";
import { rates, sampleRates } from "./rates.js";

/** @param {View} view */
export default function overview(view) {
  const nodes = watchNodes(view.signal);
  const figures = may("describe", "cluster")
    ? liveFigures(view.signal, nodes.setFigures)
    : undefined;
  const welcome = h("div.stack");
  // Once, so that the steps stay while the user follows them.
  const listing = follow(view.signal, async (signal) => {
    const { topics = [] } = await call("TopicService/ListTopics", { pageSize: 24 }, { signal });
    const names = topics
      .map((it) => it.name ?? "")
      .filter((it) => !["__audit", "__groups"].includes(it));
    if (!names.length && may("create", "topic", "demo")) fill(welcome, firstSteps(view));
    else if (!figures) fill(welcome, ownTopics(names));
  });
  return page(
    { title: "Overview" },
    nodes.status,
    figures?.status,
    listing.status,
    nodes.banner,
    welcome,
    figures?.elements,
    nodes.element,
  );
}

/** @param {AbortSignal} signal @param {(figures: v1.GetClusterStatsResponseJson) => void} report */
function liveFigures(signal, report) {
  const series = ["In", "Out"];
  const charts = [
    { title: "Records", series, format: format.rate },
    { title: "Throughput", series, format: format.byteRate },
    { title: "Produce latency", series: ["p50", "p99"], format: format.duration },
    { title: "Consumer lag", series: ["Records"], format: format.compact },
  ].map((it) => chart({ ...it, key: `overview/${it.title}` }));
  const [records, bytes, latency, lag] = charts;
  const summary = h("div.stack");
  /** @type {[typeof lag, (of: ReturnType<typeof rates>) => (number | undefined)[]][]} */
  const traffic = [
    [records, (of) => [of.perSecond("producedRecords"), of.perSecond("consumedRecords")]],
    [bytes, (of) => [of.perSecond("producedBytes"), of.perSecond("consumedBytes")]],
    [latency, (of) => [of.latencyMs(0.5), of.latencyMs(0.99)]],
  ];
  /** @type {number | undefined} */
  let readAt;
  /** @type {v1.NodeStatsJson[]} */
  let before = [];
  const { status } = poll(signal, async (signal) => {
    const withHistory = needsHistory(readAt);
    const figures = await call("StatsService/GetClusterStats", { withHistory }, { signal });
    const { nodes = [], history } = figures;
    for (const [it, valuesOf] of traffic) {
      if (history) it.setHistory(history, (sample) => valuesOf(sampleRates(sample, nodes)));
      else if (before.length) it.add(valuesOf(rates(before, nodes)));
    }
    [before, readAt] = [nodes, performance.now()];
    if (history) lag.setHistory(history, (sample) => [Number(sample.lagRecords)]);
    lag.add([figures.groupsIncomplete ? undefined : Number(figures.lagRecords ?? 0)]);
    patch(summary, troubledGroups(figures), totals(figures));
    report(figures);
  });
  return {
    status,
    elements: [
      summary,
      h(
        "div.pairs",
        charts.map((it) => it.element),
      ),
    ],
  };
}

/** @param {v1.GetClusterStatsResponseJson} figures */
function totals(figures) {
  const { nodes = [], groupsIncomplete } = figures;
  const used = nodes.reduce((sum, it) => sum + big(it.storage?.usedBytes), 0n);
  /** @param {Numeric | undefined} value @param {string} section */
  const total = (value, section) =>
    link(`${groupsIncomplete ? "≥ " : ""}${format.count(value)}`, [section]);
  return stats([
    {
      label: "Topics",
      value: link(format.count(figures.topicCount), ["topics"]),
      hint: `${format.plural(figures.partitionCount, "partition")}, including internal`,
    },
    {
      label: "Storage used",
      value: format.bytes(used),
      hint: `on ${format.plural(nodes.length, "node")}`,
    },
    {
      label: "Lag",
      value: total(figures.lagRecords, "groups"),
      hint: `in ${format.plural(figures.groupCount, "consumer group")}`,
    },
    {
      label: "Dead letters",
      value: total(figures.deadLetters, "dead-letters"),
      hint: "to retry or purge",
      tone: figures.deadLetters ? "warn" : undefined,
    },
  ]);
}

/** For a user who may not see the figures of the cluster. @param {string[]} names */
function ownTopics(names) {
  const tiles = names.map((name) =>
    h(
      "div.tile.row",
      h("span.grow.truncate", link(name, ["topics", name])),
      may("consume", "topic", name) && link("Records", ["records", name]),
    ),
  );
  return [
    card(
      { title: "Your topics", actions: link("All topics", ["topics"]) },
      tiles.length ? h("div.grid", tiles) : h("p.muted", "Your grants cover no topic that exists."),
    ),
    card(
      {
        title: "Charts need one more grant",
        hint: "The health above covers only your topics. An administrator can run:",
      },
      codeBlock(kelda("auth", "grant", session.me.principal, "--monitor")),
    ),
  ];
}
