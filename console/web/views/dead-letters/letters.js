// The dead letters of one queue. New ones join the list only when the user asks for them, so that
// "all" in an action means those of the list that the user saw.

import {
  big,
  button,
  call,
  card,
  empty,
  format,
  h,
  href,
  link,
  notice,
  page,
  patch,
  poll,
  searchBox,
  table,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { brief } from "../../values/viewer.js";
import { choice } from "../groups/words.js";
import { actionButtons } from "./actions.js";
import { letterDialog, REASONS, reasonBadge, sourceOf } from "./letter.js";
import { collect, endOf } from "./scope.js";

const PAGE_SIZE = 50;

/** @param {View} view @param {string} group */
export function lettersPage(view, group) {
  const [total, actions, news] = [h("span"), h("div.row"), h("div.status")];
  /** @type {import("./scope.js").End | undefined} */
  let seen;
  /** Reads count against quotas, so the list is read again only when this changes. */
  let version = "";
  let found = { letters: /** @type {v1.DeadLetterJson[]} */ ([]), next: "" };
  const isFiltered = () => Object.values(filterOf(view)).some(Boolean);
  const open = (offset = "0") =>
    letterDialog(view, { group, offset, topicId: seen?.topicId }, reload);
  const grid = table({
    label: "Dead letters",
    columns: columns(open),
    onPage: () => live.refresh(),
    empty: () =>
      found.next
        ? empty("No match so far", "The next page searches on.")
        : empty(isFiltered() ? "No dead letter matches" : "No dead letters"),
  });

  const live = poll(view.signal, async (signal) => {
    const [end, { groups }] = await Promise.all([
      endOf(group, signal),
      call("StatsService/GetGroupStats", { groups: [group] }, { signal }),
    ]);
    const count = groups?.[0].deadLetters;
    patch(total, count && ` · ${format.count(count)} waiting`);
    if (!seen || seen.topicId !== end.topicId || !(found.letters.length || grid.token)) seen = end;
    const scope = { group, ...seen, ...filterOf(view) };
    const current = JSON.stringify([scope, grid.token, count]);
    if (version !== current) found = await collect(scope, grid.token, PAGE_SIZE, signal);
    version = current;
    list.hidden = false;
    grid.set(found.letters, found.next);
    patch(actions, found.letters.length > 0 && actionButtons(scope, startOver));
    patch(news, big(end.endOffset) > big(scope.endOffset) && arrivals(startOver));
  });

  function startOver() {
    seen = undefined;
    narrow({});
  }
  function reload() {
    version = "";
    live.refresh();
  }
  /** @param {Query} query */
  function narrow(query) {
    view.setQuery(query);
    grid.reset();
    // They would still act on the list from before.
    patch(actions);
    reload();
  }
  const list = card({ flush: true }, toolbar(view, narrow), grid.element);
  list.hidden = true;
  const linked = view.query.get("offset");
  if (linked) open(linked);
  const subtitle = ["Dead letters of the queue ", link(group, ["groups", group]), total];
  const crumbs = [["Dead letters", href(["dead-letters"])]];
  return page({ title: group, subtitle, crumbs, actions }, live.status, news, list);
}

/** @param {View} view */
function filterOf({ query }) {
  const reason = Object.keys(REASONS).find((it) => it === query.get("reason")) ?? "";
  return { reason, key: query.get("key") ?? "" };
}

/** @param {View} view @param {(query: Query) => void} narrow */
function toolbar(view, narrow) {
  const { key, reason } = filterOf(view);
  const reasons = Object.keys(REASONS).map((it) => [it, format.label(it, "")]);
  return h(
    "div.toolbar",
    searchBox("Exact key", key, (key) => narrow({ key })),
    choice("Reason", [["", "Any reason"], ...reasons], reason, (reason) => narrow({ reason })),
  );
}

/** @param {() => void} include */
function arrivals(include) {
  const box = notice(
    "info",
    "New dead letters have arrived",
    h("p", "The list and its actions leave them out."),
  );
  box.append(button("Include them", include, { small: true }));
  return box;
}

/** @param {(offset?: string) => void} open @returns {Column<v1.DeadLetterJson>[]} */
function columns(open) {
  return [
    {
      title: "Offset",
      cell: ({ offset = "0" }) =>
        button(offset, () => open(offset), {
          small: true,
          icon: "search",
          label: `Open dead letter ${offset}`,
        }),
    },
    {
      title: "Reason",
      cell: (it) =>
        h("div.letter-reason", reasonBadge(it), " ", h("bdi", visible(it.detail ?? ""))),
    },
    { title: "Attempts", numeric: true, wide: true, cell: (it) => format.count(it.attempts) },
    { title: "Key", wide: true, cell: (it) => h("span.mono", brief(it.record?.key, "none", 24)) },
    { title: "Source", wide: true, cell: sourceOf },
    {
      title: "Given up",
      numeric: true,
      wide: true,
      cell: (it) => h("span", { title: format.time(it.deadTimeMs) }, format.ago(it.deadTimeMs)),
    },
  ];
}
