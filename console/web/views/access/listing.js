// A table of tokens or grants, which the node pages and filters by principal.

import { button, card, empty, follow, h, searchBox, table } from "../../kit.js";

/**
 * @template Row
 * @param {View} view @param {string} label @param {Column<Row>[]} columns
 * @param {(request: v1.ListTokensRequestJson, signal: AbortSignal) => Promise<[rows?: Row[], next?: string]>} load
 */
export function listing(view, label, columns, load) {
  const principal = () => view.query.get("principal") ?? "";
  const list = table({
    label,
    columns,
    onPage: () => refresh(),
    empty: () =>
      empty(
        `No ${label.toLowerCase()}`,
        principal() && "The filter needs a whole name, such as shop or cert:shop.",
      ),
  });
  // Not polled: each of these calls is written to the audit log.
  const { status, refresh } = follow(view.signal, async (signal) => {
    const [rows = [], next = ""] = await load(
      { principal: principal(), pageSize: 50, pageToken: list.token },
      signal,
    );
    list.set(rows, next);
  });
  const search = searchBox("Filter by principal", principal(), (text) => {
    view.setQuery({ principal: text.trim() });
    list.reset();
    refresh();
  });
  return {
    body: [
      status,
      card(
        { flush: true },
        h("div.toolbar", search, button("", refresh, { icon: "refresh", label: "Refresh" })),
        list.element,
      ),
    ],
    refresh,
  };
}
