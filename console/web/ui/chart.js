// Line charts of the last minutes. A chart begins with the history that the nodes have kept.

import { h, patch, svg } from "../core/dom.js";
import { byteRate, bytes, time } from "../core/format.js";
import { card } from "./layout.js";

/** @typedef {{at: number, values: (number | undefined)[]}} Sample */

const SPAN_MS_MIN = 10_000;
const SPAN_MS_MAX = 600_000;
/** A longer silence, as of a hidden tab, breaks the line. */
const GAP_MS = 20_000;
const HISTORIES_MAX = 50;
/** Between two samples of the nodes. */
const STEP_MS = 5000;

/** Whether a view needs the nodes' history: it has just opened, or was hidden. @param {number} [readAt] */
export const needsHistory = (readAt = -Infinity) => performance.now() - readAt > GAP_MS;

/** A count of a sample as a rate. @param {Numeric | undefined} count @param {{durationMs?: number}} sample */
export const perSecond = (count, { durationMs = STEP_MS }) =>
  (1000 * Number(count ?? 0)) / durationMs;

/** @type {Map<string, Sample[]>} */
const histories = new Map();

/**
 * @param {{title: string, series: string[], format: (value: number) => string, key?: string}} options
 *   A chart continues the history of an earlier one with the same `key`.
 */
export function chart({ title, series, format, key }) {
  const samples = key ? historyOf(key) : [];
  const [legend, scale, plot, axis] = ["legend", "scale", "plot", "axis"].map((it) =>
    h(`div.chart-${it}`),
  );
  /** The pointer's position in percent of the width. @type {number | undefined} */
  let pointer;

  function render() {
    const end = samples.at(-1)?.at ?? Date.now();
    const span = Math.max(SPAN_MS_MIN, end - (samples[0]?.at ?? end));
    const peak = Math.max(0, ...samples.flatMap((it) => it.values.map((value) => value ?? 0)));
    const top = ceiling(peak, format === bytes || format === byteRate ? 4 : 10);
    const x = (/** @type {Sample} */ it) => 100 - (100 * (end - it.at)) / span;
    const shown = samples.find((it) => x(it) >= (pointer ?? 100) - 1e-6);
    const lines = series.map((_, index) =>
      runs(samples, index).map((run) =>
        line(
          run.map((it) => [x(it), 100 - (100 * (it.values[index] ?? 0)) / top]),
          index,
        ),
      ),
    );
    const note = samples.length < 2 && h("p", "Fills while this view is open");
    const cursor =
      pointer !== undefined && shown && svg("path.cursor", { d: `M${x(shown)} 0v100` });
    patch(
      plot,
      canvas(svg("path.rule", { d: "M0 0h100M0 50h100M0 100h100" }), lines, cursor),
      note,
    );
    patch(
      scale,
      [top, top / 2, 0].map((value) => h("span", format(value))),
    );
    patch(
      axis,
      [end - span, shown?.at ?? end].map((at) => h("span", time(at).slice(-8))),
    );
    patch(legend, legendOf(series, shown, format));
  }

  plot.onpointermove = plot.onpointerleave = (event) => {
    pointer = event.type === "pointermove" ? (100 * event.offsetX) / plot.clientWidth : undefined;
    render();
  };
  render();
  return {
    element: card(
      { title, actions: legend },
      h("div.chart", { role: "img", "aria-label": `Chart: ${title}` }, scale, plot, axis),
    ),
    /** @param {Sample["values"]} values */
    add(values) {
      push(samples, Date.now(), values);
      render();
    },
    /** @template {{timeMs?: string}} T @param {T[]} history @param {(sample: T) => Sample["values"]} valuesOf */
    setHistory(history, valuesOf) {
      replace(samples, history, valuesOf);
      render();
    },
  };
}

/** @param {string[]} series @param {Sample | undefined} shown @param {(value: number) => string} format */
function legendOf(series, shown, format) {
  return series.map((name, index) => {
    const value = shown?.values[index];
    return h("span", colored(index), `${name} `, h("b", value === undefined ? "–" : format(value)));
  });
}

/** @param {Sample[]} samples @param {number} at @param {Sample["values"]} values */
function push(samples, at, values) {
  samples.push({ at, values: values.map((it) => (Number.isFinite(it) ? it : undefined)) });
  while (samples[0].at < at - SPAN_MS_MAX) samples.shift();
}

/**
 * Replaces the samples of the time that a history covers.
 * @template {{timeMs?: string}} T
 * @param {Sample[]} samples @param {T[]} history @param {(sample: T) => Sample["values"]} valuesOf
 */
function replace(samples, history, valuesOf) {
  // The clock of the browser may differ from that of the nodes.
  const ahead = Date.now() - Number(history.at(-1)?.timeMs);
  const timeOf = (/** @type {T} */ it) => Number(it.timeMs) + ahead;
  const start = history.length ? timeOf(history[0]) : Infinity;
  while ((samples.at(-1)?.at ?? -Infinity) > start - STEP_MS / 2) samples.pop();
  const last = samples.at(-1)?.at ?? start;
  // The nodes have lost the time in between.
  if (history.length && start - last > 1.5 * STEP_MS) push(samples, last, []);
  for (const sample of history) push(samples, timeOf(sample), valuesOf(sample));
}

/** @param {number[]} values */
export function sparkline(values) {
  const top = Math.max(0, ...values) || 1;
  const points = values.map((value, index) => [
    (100 * index) / (values.length - 1),
    100 - (100 * value) / top,
  ]);
  return h("span.sparkline", canvas(values.length > 1 && line(points, 0)));
}

/** @param {string} key */
function historyOf(key) {
  const samples = histories.get(key) ?? [];
  histories.delete(key);
  histories.set(key, samples);
  if (histories.size > HISTORIES_MAX) histories.delete([...histories.keys()][0]);
  return samples;
}

/** The unbroken stretches of one series. @param {Sample[]} samples @param {number} index */
function runs(samples, index) {
  /** @type {Sample[][]} */
  const all = [];
  for (const [place, sample] of samples.entries()) {
    if (sample.values[index] === undefined) continue;
    const before = samples[place - 1];
    if (before?.values[index] === undefined || sample.at - before.at > GAP_MS) all.push([]);
    all[all.length - 1].push(sample);
  }
  return all;
}

/** A number above `value` that is round in this base, as is its half. @param {number} value @param {number} base */
function ceiling(value, base) {
  const step = 2 * base ** Math.floor(Math.log(Math.max(1, value / 2)) / Math.log(base));
  return (Math.floor(value / step) + 1) * step;
}

/** @param {number[][]} points @param {number} index */
function line(points, index) {
  const d = `M${points.join("L")}`;
  const area = svg("path.area", { d: `${d}V100H${points[0][0]}z` });
  return svg(
    "g",
    colored(index),
    area,
    svg("path.line", { d }),
    svg("path.line.tip", { d: `M${points.at(-1)}h.01` }),
  );
}

/** @param {number} index */
const colored = (index) => ({ style: { "--series": `var(--series-${index % 4})` } });

/** @param {Child[]} children */
const canvas = (...children) =>
  svg(
    "svg.lines",
    { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true },
    children,
  );
