// A table of tokens or grants, with a search within their principals.

import { button, card, empty, Finder, follow, h, table } from "../../kit.js";

/**
 * @template {{principal?: string}} Row
 * @param {View} view @param {string} label @param {Column<Row>[]} columns
 * @param {(request: v1.ListTokensRequestJson, signal: AbortSignal) => Promise<[rows?: Row[], next?: string]>} load
 */
export function listing(view, label, columns, load) {
  const list = table({
    label,
    view,
    columns,
    onPage: () => live.refresh(),
    empty: () =>
      empty(`No ${label.toLowerCase()}`, finder.text && `No principal contains “${finder.text}”.`),
  });
  /** @type {Finder<Row>} */
  const finder = new Finder(view, {
    by: "principal",
    grid: list,
    nameOf: (it) => it.principal,
    changed: () => live.refresh(),
    list: (page, principal, signal) => load({ ...page, principal }, signal),
  });
  let isStale = false;
  // Not polled: each of these calls is written to the audit log.
  const live = follow(view.signal, async (signal) => {
    const { rows, next } = await finder.find(signal, isStale ? 0 : Infinity);
    isStale = false;
    list.set(rows, next);
  });
  function refresh() {
    isStale = true;
    live.refresh();
  }
  const toolbar = h(
    "div.toolbar",
    finder.box,
    button("", refresh, { icon: "refresh", label: "Refresh" }),
  );
  return {
    body: [live.status, finder.note, card({ flush: true }, toolbar, list.element)],
    refresh,
  };
}
