// A live list of consumer groups. A listing wakes every coordinator, so it is rare. In between,
// one call refreshes the figures of the visible rows.

import {
  big,
  call,
  card,
  empty,
  Finder,
  h,
  link,
  needsHistory,
  notice,
  patch,
  poll,
  segmented,
  table,
} from "../../kit.js";

/**
 * @typedef {{name: string, group: v1.ConsumerGroupJson, stats?: v1.GroupStatsJson, lags: number[], at?: number}} Row
 * @typedef {"lagRecords" | "deadLetters"} Figure
 */

const PAGE_SIZE = 50;
const CALL_GROUPS_MAX = 1000;
const LISTING_MS = 30_000;
const TREND_SAMPLES = 40;

/**
 * With a `rank`, it lists those that have any of that figure, the largest first.
 * @param {View} view
 * @param {{label: string, columns: Column<Row>[], empty: (isRanked: boolean) => Child,
 *   rank: () => Figure | undefined, choices?: string[][]}} options
 */
export function groupList(view, { label, columns, rank, choices, empty: nothing }) {
  const warnings = h("div.status");
  const grid = table({
    label,
    view,
    columns,
    pageSize: PAGE_SIZE,
    empty: () =>
      finder.text
        ? empty("No match", `No name in this list contains “${finder.text}”.`)
        : nothing(Boolean(rank())),
    onPage: () => live.refresh(),
  });
  /** @type {Row[]} */
  let rows = [];
  /** @type {number[]} */
  let damaged = [];
  /** The listing whose rows were all measured. */
  let measured = "";
  /** @type {Finder<v1.ConsumerGroupJson>} */
  const finder = new Finder(view, {
    by: "prefix",
    grid,
    nameOf: (it) => it.name,
    changed: () => live.refresh(),
    async list(page, prefix, signal) {
      const answer = await call("GroupService/ListGroups", { ...page, prefix }, { signal });
      damaged = answer.damagedPartitions ?? [];
      return [answer.groups, answer.nextPageToken];
    },
  });

  const live = poll(view.signal, async (signal) => {
    const figure = rank();
    // A newcomer waits for the first consumer group, and before it there is no coordinator.
    const found = await finder.find(signal, finder.size ? LISTING_MS : 0, Boolean(figure));
    const { next, version } = found;
    const old = new Map(rows.map((it) => [it.name, it]));
    rows = found.rows.map((group) => {
      const { name = "" } = group;
      return { lags: [], ...old.get(name), name, group };
    });
    const isAll = Boolean(figure || grid.sortedBy?.isMeasured) && measured !== version;
    if (!figure) grid.set(rows, next);
    else if (!isAll) grid.set(ranked(rows, figure));
    const isComplete = await measure(
      isAll || rows.length <= PAGE_SIZE ? rows : grid.visible(),
      signal,
    );
    if (isAll) measured = version;
    if (figure) grid.set(ranked(rows, figure));
    else grid.set(rows, next);
    patch(warnings, warning(damaged, isComplete));
  });

  /** @param {Query} query */
  function narrow(query) {
    view.setQuery(query);
    grid.reset();
    live.refresh();
  }
  const toolbar = h(
    "div.toolbar",
    finder.box,
    choices &&
      segmented("Order", choices, view.query.get("order") ?? "", (order) => narrow({ order })),
  );
  return [live.status, warnings, finder.note, card({ flush: true }, toolbar, grid.element)];
}

/** Returns whether all coordinators have answered. @param {Row[]} rows @param {AbortSignal} signal */
async function measure(rows, signal) {
  let isComplete = true;
  for (let start = 0; start < rows.length; start += CALL_GROUPS_MAX) {
    const some = rows.slice(start, start + CALL_GROUPS_MAX);
    const groups = some.map((it) => it.name);
    const withHistory = rows.length <= PAGE_SIZE && rows.some((it) => needsHistory(it.at));
    const answer = await call("StatsService/GetGroupStats", { groups, withHistory }, { signal });
    const byName = new Map(answer.groups?.map((it) => [it.group, it]));
    for (const row of some) {
      row.stats = byName.get(row.name);
      const { history, lagRecords } = row.stats ?? {};
      const lags = history?.map((it) => it.lagRecords) ?? [...row.lags, lagRecords];
      row.lags = lags.map(Number).filter(Number.isFinite).slice(-TREND_SAMPLES);
      // A pass over all rows brings no history, so they still need one when they become visible.
      if (rows.length <= PAGE_SIZE) row.at = performance.now();
    }
    isComplete &&= !answer.groupsIncomplete;
  }
  return isComplete;
}

/** Those whose figure is not known stay, at the end. @param {Row[]} rows @param {Figure} figure */
function ranked(rows, figure) {
  return rows
    .filter((it) => it.stats?.[figure] !== "0" && (figure === "lagRecords" || it.group.config))
    .sort((a, b) => Number(big(b.stats?.[figure]) - big(a.stats?.[figure])));
}

/** @param {number[]} damaged @param {boolean} isComplete */
function warning(damaged, isComplete) {
  if (damaged.length) {
    const advice = `These partitions of __groups are damaged: ${damaged.join(", ")}. See `;
    const help = h("code", "kelda group reset-partition --help");
    return notice("bad", "Some consumer groups are missing", h("p", advice, help));
  }
  const advice = h(
    "p",
    "A coordinator does not answer. Check the ",
    link("nodes", ["cluster"]),
    ".",
  );
  return !isComplete && notice("warn", "Some figures are missing", advice);
}
