// A table that renders one page. It pages by itself, or by the node's tokens if `set` gets one.

import { h, patch } from "../core/dom.js";
import { count } from "../core/format.js";
import { button } from "./controls.js";
import { empty, loading } from "./layout.js";

/** @template Row @param {TableOptions<Row>} options @returns {Table<Row>} */
export const table = (options) => new PagedTable(options);

/** @template Row */
class PagedTable {
  element = h("div.table", loading());
  /** @type {Row[]} */
  #rows = [];
  #page = 0;
  /** The token of each page so far. */
  #tokens = [""];
  /** @type {string | undefined} */
  #next;
  /** @type {Column<Row> | undefined} */
  #sortedBy;
  #isDescending = false;
  #options;

  /** @param {TableOptions<Row>} options */
  constructor(options) {
    this.#options = { pageSize: 50, ...options };
    const { columns, view } = options;
    const order = view?.query.get("sort") ?? "";
    this.#isDescending = order.startsWith("-");
    if (Array.isArray(columns))
      this.#sortedBy = columns.find((it) => it.sort && it.title === order.replace(/^-/, ""));
  }

  get sortedBy() {
    return this.#sortedBy;
  }

  get token() {
    return this.#tokens[this.#page] ?? "";
  }

  /** @param {Row[]} rows @param {string} [nextPageToken] */
  set(rows, nextPageToken) {
    this.#rows = rows;
    this.#next = nextPageToken;
    const last = Math.max(0, Math.ceil(rows.length / this.#options.pageSize) - 1);
    if (nextPageToken === undefined) this.#page = Math.min(this.#page, last);
    this.#render();
  }

  reset() {
    this.#page = 0;
    this.#next &&= "";
  }

  visible() {
    const key = this.#sortedBy?.sort;
    const sign = this.#isDescending ? -1 : 1;
    const rows = key ? this.#rows.toSorted((a, b) => compare(key(a), key(b), sign)) : this.#rows;
    const size = this.#options.pageSize;
    return this.#next === undefined ? rows.slice(this.#page * size, (this.#page + 1) * size) : rows;
  }

  #render() {
    const { label, columns: given, empty: nothing = empty("Nothing here") } = this.#options;
    const visible = this.visible();
    const columns = Array.isArray(given) ? given : given(visible);
    const rows = visible.map((row) =>
      h(
        "tr",
        columns.map((it) => h("td", { class: classes(it) }, it.cell(row))),
      ),
    );
    const head = h(
      "thead",
      h(
        "tr",
        columns.map((it) => this.#heading(it)),
      ),
    );
    // Their tags differ, so that `patch` never turns the caller's empty state into a table.
    if (rows.length) {
      const grid = h("table", { "aria-label": label }, head, h("tbody", rows));
      patch(this.element, h("div.scroll", { tabindex: 0 }, grid), this.#pager());
    } else {
      const content = typeof nothing === "function" ? nothing() : nothing;
      const isShown = content instanceof Node && this.element.contains(content);
      patch(
        this.element,
        isShown
          ? this.element.firstChild
          : h("section", typeof content === "string" ? empty(content) : content),
        this.#pager(),
      );
    }
  }

  /** @param {Column<Row>} column */
  #heading(column) {
    const isSorted = column === this.#sortedBy;
    const onclick = () => {
      this.#isDescending = isSorted ? !this.#isDescending : Boolean(column.numeric);
      this.#sortedBy = column;
      this.#options.view?.setQuery({ sort: `${this.#isDescending ? "-" : ""}${column.title}` });
      this.reset();
      this.#render();
      this.#options.onPage?.();
    };
    const order = isSorted ? (this.#isDescending ? "descending" : "ascending") : null;
    const title = column.title || h("span.sr-only", "Actions");
    return h(
      "th",
      { scope: "col", class: classes(column), "aria-sort": order },
      column.sort ? h("button", { type: "button", onclick }, title) : title,
    );
  }

  #pager() {
    const [page, next, total] = [this.#page, this.#next, this.#rows.length];
    const start = page * this.#options.pageSize;
    const end = Math.min(total, start + this.#options.pageSize);
    const hasMore = next === undefined ? end < total : next !== "";
    if (!page && !hasMore) return null;
    const turn = (/** @type {number} */ step) => {
      this.#page = page + step;
      if (next === undefined) this.#render();
      else this.#tokens[page + 1] = next;
      this.#options.onPage?.();
    };
    return h(
      "footer.row",
      h(
        "span.grow.muted.small",
        next === undefined
          ? `${count(start + 1)}–${count(end)} of ${count(total)}`
          : `Page ${page + 1}`,
      ),
      button("Previous", () => turn(-1), { small: true, disabled: !page }),
      button("Next", () => turn(1), { small: true, disabled: !hasMore }),
    );
  }
}

/** @param {Numeric | undefined} a @param {Numeric | undefined} b @param {number} sign */
function compare(a, b, sign) {
  if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
  return a < b ? -sign : a > b ? sign : 0;
}

/** @param {{numeric?: boolean, wide?: boolean}} column */
const classes = ({ numeric, wide }) => `${numeric ? "num" : ""} ${wide ? "wide" : ""}`;
