// The settings of a consumer group as the texts of a form, and back.

import { parseDuration } from "../../core/parse.js";
import { exactDuration, flag, parseWhole } from "../topics/input.js";

/** `declared` is the name in ConsumerGroup.declared, and `preset` the default. */
export const QUEUE_SETTINGS = /** @type {const} */ ([
  { name: "leaseMs", declared: "lease_ms", flag: "lease", label: "Lease", preset: "30s" },
  {
    name: "attemptsMax",
    declared: "attempts_max",
    flag: "attempts-max",
    label: "Most attempts",
    preset: "5",
  },
  {
    name: "retryDelayMs",
    declared: "retry_delay_ms",
    flag: "retry-delay",
    label: "First retry delay",
    preset: "1s",
  },
  {
    name: "retryDelayMsMax",
    declared: "retry_delay_ms_max",
    flag: "retry-delay-max",
    label: "Longest retry delay",
    preset: "5m",
  },
  {
    name: "windowRecords",
    declared: "window_records",
    flag: "window-records",
    label: "Window per partition",
    preset: "10000",
  },
  {
    name: "breakerPercent",
    declared: "breaker_percent",
    flag: "breaker-percent",
    label: "Breaker percent",
    preset: "100",
  },
]);

export const FILTER = { name: "filter", declared: "filter", flag: "filter", label: "Filter" };

/** @param {string} name @param {number} amount */
const write = (name, amount) =>
  name.includes("Ms") ? exactDuration(BigInt(amount)) : String(amount);

/** @param {(typeof QUEUE_SETTINGS)[number]} setting @param {string} text */
function read({ name, label }, text) {
  const amount = name.includes("Ms") ? parseDuration(text) : parseWhole(text, label.toLowerCase());
  if (amount >= 2n ** 31n) throw new Error(`${label}: ${text} is too much.`);
  return Number(amount);
}

/** @param {v1.GroupTopicsJson} topics @param {string} name */
export const selects = ({ names = [], prefix }, name) =>
  names.includes(name) || Boolean(prefix && name.startsWith(prefix) && !name.endsWith(".dlq"));

/** @param {v1.GroupTopicsJson} topics */
const topicsText = ({ names = [], prefix } = {}) =>
  [...names.toSorted(), ...(prefix ? [`${prefix}*`] : [])].join(", ");

/** Names, and at most one prefix, which ends with a star. @param {string} text */
function parseTopics(text) {
  const words = [...new Set(text.split(/[\s,]+/).filter(Boolean))];
  const [prefix, second] = words.filter((it) => it.endsWith("*")).map((it) => it.slice(0, -1));
  if (second !== undefined) throw new Error("A consumer group takes only one prefix.");
  if (prefix === "") throw new Error("Give the start of the names before the *.");
  return { names: words.filter((it) => !it.endsWith("*")), prefix };
}

/** @param {v1.ConsumerGroupJson} group @returns {Values} */
export function valuesOf({ topics, config, filter = "", skipDamaged }) {
  const amounts = QUEUE_SETTINGS.map(({ name }) => [name, write(name, config?.[name] ?? 0)]);
  return {
    ...(config && Object.fromEntries(amounts)),
    topics: topicsText(topics),
    // A text area does this to its content.
    filter: filter.replace(/\r\n?/g, "\n").trim(),
    skipDamaged: skipDamaged ? "on" : "",
  };
}

/** Whether its meaning has changed. A text that has none counts as a change. @param {Values} before @param {Values} values @param {string} name */
export function isChanged(before, values, name) {
  const [text, setting] = [values[name]?.trim(), QUEUE_SETTINGS.find((it) => it.name === name)];
  if (text === undefined || text === (before[name] ?? "")) return false;
  try {
    if (name === "topics") return topicsText(parseTopics(text)) !== before.topics;
    return !setting || write(name, read(setting, text || setting.preset)) !== before[name];
  } catch {
    return true;
  }
}

/**
 * Only the values that the user has changed, because the broker declares each value that it gets.
 * @param {Values} before @param {Values} values @param {boolean} queue
 */
export function changes(before, values, queue) {
  /** @type {Pick<v1.UpdateGroupRequestJson, "topics" | "config" | "filter" | "skipDamaged" | "undeclare">} */
  const request = {};
  /** @type {string[]} */
  const flags = [];
  if (isChanged(before, values, "topics")) {
    const { names, prefix } = parseTopics(values.topics);
    if (!names.length && !prefix) throw new Error("Give at least one topic.");
    request.topics = { names, prefix };
    flags.push(...names.flatMap((it) => flag("topic", it)), ...flag("topic-prefix", prefix));
  }
  if (isChanged(before, values, "filter")) {
    request.filter = values.filter.trim();
    flags.push(...(request.filter ? flag("filter", request.filter) : ["--no-filter"]));
  }
  const settings = queue ? QUEUE_SETTINGS : [];
  for (const setting of settings.filter((it) => isChanged(before, values, it.name))) {
    const amount = read(setting, values[setting.name].trim() || setting.preset);
    request.config = { ...request.config, [setting.name]: amount };
    flags.push(...flag(setting.flag, write(setting.name, amount)));
  }
  if (isChanged(before, values, "skipDamaged")) {
    request.skipDamaged = Boolean(values.skipDamaged);
    flags.push(request.skipDamaged ? "--skip-damaged" : "--skip-damaged=false");
  }
  for (const setting of [FILTER, ...settings]) {
    if (!values[`undeclare-${setting.name}`] || isChanged(before, values, setting.name)) continue;
    request.undeclare = [...(request.undeclare ?? []), setting.declared];
    flags.push("--undeclare", setting.flag);
  }
  return { request, flags };
}
