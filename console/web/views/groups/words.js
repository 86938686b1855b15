// Small parts that the views of consumer groups, dead letters and the cluster share.

import { badge, big, format, h, kelda, link } from "../../kit.js";

/** @param {v1.ConsumerGroupJson} group */
export const isQueue = (group) => group.mode !== "GROUP_MODE_LOG";

/** @param {v1.ConsumerGroupJson} group */
export const modeOf = (group) => format.label(group.mode, "GROUP_MODE_");

/** @param {Pick<v1.GroupStatsJson, "paused" | "memberCount" | "stalls" | "failing">} group */
export function stateOf({ paused, memberCount, stalls, failing }) {
  if (stalls) return badge("stalled", "bad");
  if (paused) return badge("paused", "warn");
  if (failing) return badge("failing", "warn");
  return memberCount ? badge(format.plural(memberCount, "member"), "ok") : badge("no members");
}

/** @param {v1.ConsumerGroupJson} group @param {number} max */
export function topicsOf({ topics = {}, addedPrefixes = [], kafka }, max) {
  const all = [
    ...(topics.names ?? kafka?.topics ?? []).map((it) => link(it, ["topics", it])),
    ...[topics.prefix, ...addedPrefixes].filter(Boolean).map((it) => `${it}*`),
  ];
  if (!all.length) return h("span.muted", "not named");
  const shown = all.slice(0, max).map((it, index) => [index > 0 && ", ", it]);
  return h("span.wrap", shown, all.length > max && ` and ${all.length - max} more`);
}

/** An optional number, whose absence must not read as 0. @param {string | undefined} value */
export function known(value, show = format.count) {
  return value === undefined ? h("span.muted", { title: "Not known" }, "–") : show(value);
}

/** Sorts a list of consumer groups by one of their figures. @param {"lagRecords" | "deadLetters"} figure */
export const byFigure = (figure) => ({
  isMeasured: true,
  sort: (/** @type {{stats?: v1.GroupStatsJson}} */ { stats }) =>
    stats?.[figure] && big(stats[figure]),
});

/** Stands for a count that would tell of a topic which the user may not describe. */
export const hidden = () => h("span.muted", "hidden");

/** @template T @param {T[]} rows @param {(row: T) => Numeric | undefined} value */
export const sum = (rows, value) => rows.reduce((total, it) => total + big(value(it)), 0n);

/** @param {{topic?: string, partition?: number}} place */
export const placeOf = ({ topic, partition = 0 }) => `${topic}/${partition}`;

/** @param {{topic?: string, partition?: number, offset?: string}} place @param {string} [text] */
export function recordLink({ topic = "", partition = 0, offset = "0" }, text) {
  return link(text ?? `${topic}/${partition} @ ${offset}`, ["records", topic], {
    partition,
    offset,
  });
}

/** Takes numbers as the tables show them, too. @param {string} text @param {string} name */
export function whole(text, name) {
  const match = /^(\d+|\d{1,3}(,\d{3})+)$/.exec(text.trim());
  const value = match ? BigInt(match[0].replaceAll(",", "")) : -1n;
  if (value < 0n || value >= 2n ** 63n) throw new Error(`Enter the ${name} as a whole number.`);
  return String(value);
}

/**
 * A command line in which names and values may begin with a dash.
 * @param {string} verb @param {string[]} names
 * @param {Record<string, string | boolean | undefined>} flags Empty and false ones are left out.
 */
export function command(verb, names, flags = {}) {
  const options = Object.entries(flags).map(([name, value]) => {
    if (!value) return [];
    if (value === true) return `--${name}`;
    return value.startsWith("-") ? `--${name}=${value}` : [`--${name}`, value];
  });
  const hasDash = names.some((it) => it.startsWith("-"));
  return kelda(verb.split(" "), hasDash ? [options, "--", names] : [names, options]);
}

/** Options for the button of an action. @param {boolean} isAllowed @param {string} right */
export const needs = (isAllowed, right) =>
  isAllowed ? {} : { disabled: true, title: `Ask an administrator for ${right}.` };

/** @param {string} label @param {string[][]} options @param {string} value @param {(value: string) => void} onchange */
export function choice(label, options, value, onchange) {
  const items = options.map(([value, text]) => h("option", { value }, text));
  const select = h("select.choice", { "aria-label": label, value }, items);
  select.onchange = () => onchange(select.value);
  return select;
}
