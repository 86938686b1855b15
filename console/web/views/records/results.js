// A table of records that is filled page by page, or live. The audit log uses it too.

import {
  badge,
  big,
  button,
  empty,
  follow,
  format,
  h,
  loading,
  notice,
  patch,
  RpcError,
  table,
} from "../../kit.js";
import { Merge, total } from "./merge.js";
import { findRanges, readWindows, searches } from "./read.js";
import { TAIL_ROWS, Tail } from "./tail.js";

/**
 * @typedef {import("./read.js").Row} Row
 * @typedef {import("./read.js").Range} Range
 * @typedef {import("./read.js").Gap} Gap
 * @typedef {{source: import("./read.js").Source, label: string, columns: TableOptions<Row>["columns"], signal: AbortSignal}} Options
 */

/** A search asks before it reads more records than this. */
const SEARCHED_MAX = 1_000_000n;
const PAINT_MS = 250;
const GAPS_SHOWN = 5;
/** A search also asks after its filter has failed on so many records. */
const FAILURES_MAX = 3;

/** The search for one page. It goes on where it was after an error, or after the tab was hidden. */
class Page {
  /** @type {Gap[]} */
  gaps = [];
  /** @type {RpcError[]} */
  failures = [];
  searched = 0n;
  /** The searched offsets that are known to have no record. */
  #holes = 0n;
  isDone = false;

  /** @param {Options["source"]} source @param {Range[]} ranges @param {boolean} backward */
  constructor(source, ranges, backward) {
    this.source = source;
    this.ranges = ranges;
    /** @type {Merge<Row>} */
    this.merge = new Merge(ranges, { backward, searches: searches(source) });
  }

  /** @param {AbortSignal} signal @param {() => void} progressed */
  async load(signal, progressed) {
    while (
      !this.isDone &&
      this.searched - this.#holes < SEARCHED_MAX &&
      this.failures.length < FAILURES_MAX
    ) {
      const wanted = this.merge.wanted();
      if (!wanted.length) break;
      await this.#read(wanted, signal);
      progressed();
    }
    this.isDone = true;
  }

  /**
   * A record on which the filter fails ends the stream. Its window then shrinks, so that the matches before it are found first.
   * @param {Range[]} ranges @param {AbortSignal} signal
   */
  async #read(ranges, signal) {
    const { backward } = this.merge.options;
    try {
      const options = { backward, gaps: this.gaps, recordsMax: this.merge.recordsMax, signal };
      const windows = await readWindows(this.source, ranges, options);
      if (!windows) return this.merge.narrow();
      this.merge.add(windows);
      if (!this.source.filter)
        this.#holes += windows.reduce((left, it) => left - big(it.count), total(ranges));
      this.searched += total(ranges);
    } catch (error) {
      if (!(error instanceof RpcError && error.reason === "FILTER_FAILED")) throw error;
      const [partition, at] = [Number(error.metadata.partition), big(error.metadata.offset)];
      const range = ranges.find((it) => it.partition === partition && it.from <= at && at < it.to);
      if (!range) throw error;
      // A stream names its oldest failure, so the newest takes a bisection.
      const part = backward ? { ...range, from: (at + 1n + range.to) / 2n } : { ...range, to: at };
      if (part.from < part.to) await this.#read([part], signal);
      else {
        this.failures.push(error);
        this.merge.add([{ partition, from: at, to: at + 1n, rows: [] }]);
        this.searched += 1n;
      }
      const others = ranges.filter((it) => it !== range);
      if (others.length) await this.#read(others, signal);
    }
  }
}

/** @param {Options} options @param {v1.StartPositionJson} [start] Absent: backward from the end. */
export function pagedResults({ source, label, columns, signal }, start) {
  /** @type {Page | undefined} */
  let page;
  /** @type {Range[][]} */
  const earlier = [];
  const nothing = searches(source)
    ? empty("No match", "Try a wider search, or another part of the topic.")
    : empty("Nothing here", "There are no records at this position.");
  const list = table({
    label,
    columns,
    empty: () => (page?.isDone ? nothing.cloneNode(true) : loading()),
  });
  const [bar, notes] = [h("div.toolbar.result-bar"), h("div")];
  const live = follow(signal, async (signal) => {
    page ??= new Page(source, await findRanges(source, start ?? {}, signal), !start);
    const current = page;
    paint(current);
    // Matches show as they are found. Other pages would only flicker.
    await current.load(signal, () => searches(source) && paint(current));
    paint(current);
  });

  /** @param {Range[]} [ranges] */
  function turn(ranges) {
    if (ranges) page = new Page(source, ranges, !start);
    live.refresh();
  }

  /** @param {Page} current */
  function paint(current) {
    const { merge, isDone, searched, ranges } = current;
    const rest = merge.rest();
    const found = searches(source)
      ? `${format.plural(merge.rows.length, "match", "matches")} · searched ${format.count(searched)} of ${format.plural(total(ranges), source.isCompacted ? "offset" : "record")}`
      : isDone &&
        `${format.plural(merge.rows.length, "record")}, ${start ? "oldest" : "newest"} first`;
    const onward = () => {
      if (isDone) earlier.push(ranges);
      current.isDone = true;
      turn(isDone ? rest : undefined);
    };
    patch(
      bar,
      h(
        "span.grow.muted",
        { role: "status" },
        isDone ? `Page ${earlier.length + 1} · ` : h("span.reading", "Reading… "),
        found,
      ),
      button("Previous", () => turn(earlier.pop()), { small: true, disabled: !earlier.length }),
      button(!isDone ? "Stop" : searches(source) ? "Search further" : "Next", onward, {
        small: true,
        disabled: isDone && !rest.length,
      }),
    );
    patch(notes, gapNotice(current.gaps), failureNotice(current.failures));
    if (isDone || searches(source)) list.set(merge.rows);
  }

  return {
    element: h("div.results", bar, live.status, notes, list.element),
    rows: () => list.visible(),
  };
}

/** @param {Options} options */
export function liveResults({ source, label, columns, signal }) {
  /** @type {Tail | undefined} */
  let tail;
  let isPaused = false;
  let timer = 0;
  const list = table({
    label,
    columns,
    pageSize: TAIL_ROWS,
    empty: () => empty("Waiting for records", "New ones appear here as they come."),
  });
  const [bar, notes] = [h("div.toolbar.result-bar"), h("div")];
  const live = follow(signal, async (signal, alive) => {
    if (isPaused) return;
    tail ??= await startTail(source, signal);
    await tail.run(signal, () => {
      alive();
      if (!timer) timer = setTimeout(paint, PAINT_MS);
    });
  });

  function toggle() {
    isPaused = !isPaused;
    live.refresh();
    paint();
  }

  function paint() {
    timer = 0;
    if (!tail) return;
    const { read, skipped, gaps, rows } = tail;
    patch(
      bar,
      isPaused ? badge("paused") : badge("following", "ok"),
      h(
        "span.grow.muted",
        `${format.count(read)} ${searches(source) ? "searched" : "read"}`,
        skipped > 0n && h("b", ` · ${format.count(skipped)} skipped to keep up`),
        rows.length === TAIL_ROWS && ` · the last ${TAIL_ROWS} are shown`,
      ),
      button(isPaused ? "Resume" : "Pause", toggle, {
        small: true,
        icon: isPaused ? "play" : "pause",
      }),
    );
    patch(notes, gapNotice(gaps));
    if (!isPaused) list.set(rows);
  }

  // Rows must not move away under a click, a selection or the keyboard's focus.
  list.element.addEventListener("focusin", () => isPaused || toggle());
  return {
    element: h("div.results", bar, live.status, notes, list.element),
    rows: () => list.visible(),
  };
}

/** Begins with the newest page, unless finding it takes a search. @param {Options["source"]} source @param {AbortSignal} signal */
async function startTail(source, signal) {
  const past = new Page(source, await findRanges(source, {}, signal), true);
  if (!searches(source)) await past.load(signal, () => {});
  return Object.assign(new Tail(source, past.ranges), { rows: past.merge.rows, gaps: past.gaps });
}

/** @param {RpcError[]} failures */
function failureNotice(failures) {
  const title = `The filter failed on ${format.plural(failures.length, "record")}`;
  const lines = failures
    .slice(0, FAILURES_MAX)
    .map(({ message, place }) => [h("p.wrap", message), place?.()]);
  return failures.length > 0 && notice("warn", title, lines);
}

/** @param {Gap[]} gaps */
function gapNotice(gaps) {
  const lines = gaps
    .slice(0, GAPS_SHOWN)
    .map(({ partition, from, to, damaged }) =>
      h(
        "p",
        `Partition ${partition}: offsets ${from} to ${to - 1n} `,
        damaged
          ? "are damaged or lost. Restore them from a backup."
          : "were deleted by retention or a trim.",
      ),
    );
  return (
    gaps.length > 0 &&
    notice(
      "warn",
      "Some records are missing",
      lines,
      gaps.length > GAPS_SHOWN && `Further gaps: ${gaps.length - GAPS_SHOWN}`,
    )
  );
}
