// Searches a list within its names. The node only pages by name, so a search or another order loads the whole list.

import { h, patch } from "../core/dom.js";
import { count } from "../core/format.js";
import { RpcError } from "../core/rpc.js";
import { searchBox } from "./controls.js";
import { notice } from "./layout.js";

const PAGE_SIZE = 50;
const CALL_ROWS_MAX = 1000;
const ROWS_MAX = 20_000;
/** A page may have fewer rows although more follow. */
const CALLS_MAX = 40;

/**
 * @template Row
 * @typedef {(page: {pageSize: number, pageToken: string}, narrow: string, signal: AbortSignal) =>
 *   Promise<[rows?: Row[], next?: string]>} Lister
 */

/** Ignores case. @param {string} name @param {string} text */
export const contains = (name, text) => name.toLowerCase().includes(text.toLowerCase());

/** @template Row @param {Lister<Row>} list @param {string} narrow @param {AbortSignal} signal */
export async function listAll(list, narrow, signal) {
  /** @type {Row[]} */
  const rows = [];
  let pageToken = "";
  for (let calls = 0; calls < CALLS_MAX && rows.length < ROWS_MAX; calls++) {
    const [some = [], next = ""] = await list(
      { pageSize: CALL_ROWS_MAX, pageToken },
      narrow,
      signal,
    );
    rows.push(...some);
    pageToken = next;
    if (!next) break;
  }
  return { rows, isCut: pageToken !== "" };
}

/** @template Row */
export class Finder {
  /** Says so if the list is too long to be searched whole. */
  note = h("div.status");
  /** @type {{key: string, at: number, rows: Row[], isCut?: boolean, next?: string}} */
  #loaded = { key: "", at: 0, rows: [] };
  #view;
  #options;

  /**
   * The node can narrow the list by the start of a name, or by a whole principal.
   * @param {View} view
   * @param {{by: "prefix" | "principal", grid: Table<any>, list: Lister<Row>, nameOf(row: Row): string | undefined,
   *   changed(): void}} options
   */
  constructor(view, options) {
    this.#view = view;
    this.#options = options;
    const label = options.by === "prefix" ? "Name contains" : "Principal contains";
    this.box = searchBox(label, this.text, (text) => {
      view.setQuery({ q: text.trim(), [options.by]: "" });
      options.grid.reset();
      options.changed();
    });
  }

  get text() {
    return this.#view.query.get("q") ?? this.#view.query.get(this.#options.by) ?? "";
  }

  /** The number of rows that the last listing has loaded. */
  get size() {
    return this.#loaded.rows.length;
  }

  /**
   * One page with the token of the next, or all matches without a token. It lists anew after `ageMsMax`.
   * @param {AbortSignal} signal @param {number} ageMsMax
   */
  async find(signal, ageMsMax, needsAll = false) {
    const { by, grid, list, nameOf } = this.#options;
    const { text } = this;
    const isAll = needsAll || Boolean(text || grid.sortedBy);
    const key = isAll ? "all" : `page ${grid.token}`;
    if (key !== this.#loaded.key || performance.now() - this.#loaded.at >= ageMsMax) {
      const at = performance.now();
      if (isAll) this.#loaded = { key, at, ...(await listAll(list, "", signal)) };
      else {
        const request = { pageSize: PAGE_SIZE, pageToken: grid.token };
        const [rows = [], next = ""] = await list(request, "", signal);
        this.#loaded = { key, at, rows, next };
      }
    }
    const { rows, isCut, next, at } = this.#loaded;
    // The node lists one of its own topics only for a prefix.
    const more = text && (isCut || text.startsWith("__")) ? await this.#narrowed(signal) : [];
    signal.throwIfAborted();
    const names = new Set(more.map(nameOf));
    const found = rows.filter((it) => contains(nameOf(it) ?? "", text) && !names.has(nameOf(it)));
    const advice = `To find a later one, type ${by === "prefix" ? "the start of its name" : "its whole principal"}.`;
    const title = `Search and order cover only the first ${count(rows.length)}`;
    patch(this.note, isCut && notice("info", title, h("p", advice)));
    return { rows: [...more, ...found], next, version: `${at} ${text}` };
  }

  /** @param {AbortSignal} signal */
  async #narrowed(signal) {
    try {
      const request = { pageSize: CALL_ROWS_MAX, pageToken: "" };
      return (await this.#options.list(request, this.text, signal))[0] ?? [];
    } catch (error) {
      // A part of a name need not be a valid name.
      if (error instanceof RpcError && error.code === "invalid_argument") return [];
      throw error;
    }
  }
}
