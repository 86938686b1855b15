// A live list of consumer groups. A listing wakes every coordinator, so it is rare. In between,
// one call refreshes the figures of the visible rows.

import {
  big,
  call,
  card,
  empty,
  h,
  link,
  notice,
  patch,
  poll,
  searchBox,
  segmented,
  table,
} from "../../kit.js";

/**
 * @typedef {{name: string, group: v1.ConsumerGroupJson, stats?: v1.GroupStatsJson, lags: number[]}} Row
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
  const prefix = () => view.query.get("prefix") ?? "";
  const warnings = h("div.status");
  const grid = table({
    label,
    columns,
    pageSize: PAGE_SIZE,
    empty: () =>
      prefix()
        ? empty("No match", `No name in this list starts with “${prefix()}”.`)
        : nothing(Boolean(rank())),
    onPage: () => live.refresh(),
  });
  /** @type {Awaited<ReturnType<typeof list>>} */
  let listing = { rows: [], damaged: [], next: "" };
  let listed = { key: "", at: 0 };

  const live = poll(view.signal, async (signal) => {
    const figure = rank();
    const pageToken = figure ? undefined : grid.token;
    const key = JSON.stringify([prefix(), pageToken]);
    // A newcomer waits for the first consumer group, and before it there is no coordinator.
    const isEmpty = !listing.rows.length && !prefix();
    const isDue = isEmpty || key !== listed.key || performance.now() - listed.at > LISTING_MS;
    if (isDue) {
      listing = await list({ prefix: prefix(), pageToken }, listing.rows, signal);
      if (!figure) grid.set(listing.rows, listing.next);
    }
    const { rows, damaged, next } = listing;
    const isComplete = await measure(
      isDue || rows.length <= PAGE_SIZE ? rows : grid.visible(),
      signal,
    );
    if (isDue) listed = { key, at: performance.now() };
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
    searchBox("Name starts with", prefix(), (text) => narrow({ prefix: text.trim() })),
    choices &&
      segmented("Order", choices, view.query.get("order") ?? "", (order) => narrow({ order })),
  );
  return [live.status, warnings, card({ flush: true }, toolbar, grid.element)];
}

/**
 * The page of a token, or without one all pages.
 * @param {v1.ListGroupsRequestJson} request @param {Row[]} before @param {AbortSignal} signal
 */
async function list(request, before, signal) {
  const isAll = request.pageToken === undefined;
  const pageSize = isAll ? CALL_GROUPS_MAX : PAGE_SIZE;
  const old = new Map(before.map((it) => [it.name, it]));
  /** @type {Row[]} */
  const rows = [];
  for (let { pageToken } = request; ; ) {
    const page = await call(
      "GroupService/ListGroups",
      { ...request, pageSize, pageToken },
      { signal },
    );
    for (const group of page.groups ?? []) {
      const { name = "" } = group;
      rows.push({ lags: [], ...old.get(name), name, group });
    }
    pageToken = page.nextPageToken ?? "";
    if (!isAll || !pageToken)
      return { rows, damaged: page.damagedPartitions ?? [], next: pageToken };
  }
}

/** Returns whether all coordinators have answered. @param {Row[]} rows @param {AbortSignal} signal */
async function measure(rows, signal) {
  let isComplete = true;
  for (let start = 0; start < rows.length; start += CALL_GROUPS_MAX) {
    const some = rows.slice(start, start + CALL_GROUPS_MAX);
    const groups = some.map((it) => it.name);
    const answer = await call("StatsService/GetGroupStats", { groups }, { signal });
    const byName = new Map(answer.groups?.map((it) => [it.group, it]));
    for (const row of some) {
      row.stats = byName.get(row.name);
      const lag = row.stats?.lagRecords;
      if (lag !== undefined) row.lags = [...row.lags, Number(lag)].slice(-TREND_SAMPLES);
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
