// The controls above a table of records. Their state is in the address, so it can be shared.

import {
  button,
  card,
  codeBlock,
  download,
  errorBox,
  fill,
  format,
  h,
  searchBox,
  segmented,
} from "../../kit.js";
import { parseTime, parseWhole } from "../topics/input.js";
import { wholeRecord } from "./read.js";
import { liveResults, pagedResults } from "./results.js";

/**
 * @typedef {import("./read.js").Row} Row
 * @typedef {{start?: v1.StartPositionJson, word?: string, isLive?: boolean}} Position `word` is for --from.
 * @typedef {object} Options
 * @property {string} label
 * @property {string[]} modes Some of Newest, Oldest, Offset, Time and Live.
 * @property {TableOptions<Row>["columns"]} columns
 * @property {(changed: () => void) => void} [chooseColumns]
 * @property {(HTMLInputElement | HTMLSelectElement)[]} filters Each sets the parameter of its name.
 * @property {HTMLInputElement} [expression] A filter with a line of its own.
 * @property {() => import("./read.js").Source} source
 * @property {(position: Position) => string} command
 * @property {(record: v1.LogRecordJson, row: Row) => string} line A line of the downloaded file.
 */

/** @param {string} name @param {string} label @param {string[][]} options */
export const choice = (name, label, options) =>
  h(
    "select",
    { name, "aria-label": label },
    options.map(([value, text]) => h("option", { value }, text)),
  );

/** @param {View} view @param {Options} options */
export function explorer(view, options) {
  const { label, columns, filters, expression, chooseColumns } = options;
  const [body, command] = [h("div"), h("div.command")];
  let current = new AbortController();
  /** @type {() => Row[]} */
  let rows = () => [];

  /** @param {Query} changes */
  function show(changes = {}) {
    view.setQuery(changes);
    current.abort();
    current = new AbortController();
    try {
      const position = positionOf(view.query);
      const given = {
        source: options.source(),
        label,
        columns,
        signal: AbortSignal.any([view.signal, current.signal]),
      };
      const results = position.isLive ? liveResults(given) : pagedResults(given, position.start);
      rows = results.rows;
      fill(body, results.element);
      fill(
        command,
        h(
          "div.muted.small",
          "The command line reads oldest first, and does not search for text.",
          position.start?.offset && " It needs the offset in each partition that it reads.",
        ),
        codeBlock(options.command(position)),
      );
    } catch (error) {
      rows = () => [];
      fill(command);
      fill(body, h("div.results", errorBox(error)));
    }
  }

  async function save() {
    const source = options.source();
    // Oldest first, so that producing the file keeps the order.
    const ordered = positionOf(view.query).start ? rows() : rows().toReversed();
    let text = "";
    for (const row of ordered)
      text += `${options.line(await wholeRecord(source, row, view.signal), row)}\n`;
    download(`${source.topic}.jsonl`, text);
  }

  for (const filter of filters.concat(expression ?? [])) {
    filter.value = view.query.get(filter.name) ?? "";
    filter.onchange = () => show({ [filter.name]: filter.value.trim() });
  }
  const toolbar = h(
    "div.toolbar.record-tools",
    positionControls(view.query, options.modes, show),
    searchBox("Search", view.query.get("q") ?? "", (q) => show({ q })),
    filters,
    chooseColumns && button("Columns", () => chooseColumns(show)),
    button("", () => show(), { icon: "refresh", label: "Refresh" }),
    button("", save, { icon: "download", label: "Download these rows" }),
    expression,
  );
  show();
  return {
    element: [card({ flush: true }, toolbar, body), command],
    refresh: () => view.query.get("from") === "live" || show(),
  };
}

/** @param {URLSearchParams} query */
const modeOf = (query) =>
  query.get("from") ?? ["offset", "time"].find((it) => query.has(it)) ?? "newest";

/** @param {URLSearchParams} query @returns {Position} */
function positionOf(query) {
  const mode = modeOf(query);
  if (mode === "offset") {
    const offset = String(parseWhole(query.get("offset") ?? "0", "offset"));
    return { start: { offset }, word: offset === "0" ? "earliest" : offset };
  }
  if (mode === "time") {
    const time = parseTime(query.get("time") ?? "");
    return { start: { timestampMs: String(time.getTime()) }, word: `@${time.toISOString()}` };
  }
  return mode === "live"
    ? { isLive: true, word: "latest" }
    : mode === "oldest"
      ? { start: {} }
      : {};
}

/** @param {URLSearchParams} query @param {string[]} modes @param {(changes: Query) => void} show */
function positionControls(query, modes, show) {
  const first = modeOf(query);
  const offset = h("input", {
    "aria-label": "From offset",
    inputmode: "numeric",

    value: query.get("offset") ?? "0",
    hidden: first !== "offset",
  });
  const at = Date.parse(query.get("time") ?? "") || Date.now() - 36e5;
  const time = h("input", {
    "aria-label": "From time",
    type: "datetime-local",
    step: 1,
    value: format.time(at),
    hidden: first !== "time",
  });
  /** @param {string} from */
  const choose = (from) => {
    offset.hidden = from !== "offset";
    time.hidden = from !== "time";
    // In UTC, so that the address means the same in every time zone.
    show({
      from,
      offset: offset.hidden ? "" : offset.value,
      time: time.hidden ? "" : (new Date(time.value).toJSON() ?? ""),
    });
  };
  offset.onchange = () => choose("offset");
  time.onchange = () => choose("time");
  return [
    segmented(
      "Position",
      modes.map((it) => [it.toLowerCase(), it]),
      first,
      choose,
    ),
    offset,
    time,
  ];
}
