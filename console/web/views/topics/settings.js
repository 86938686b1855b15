// The settings of a topic as the texts of a form, and back.

import { bytes, duration } from "../../core/format.js";
import { parseBytes, parseDuration } from "../../core/parse.js";
import { exactBytes, exactDuration, parseWhole } from "./input.js";
import { ROWS } from "./rows.js";

/** `preset` is the default, and `endless` the word for -1. @typedef {(typeof ALL)[number]} Setting */
const ALL = ROWS.map(([path, flag, kind, amount, feature, label, hint]) => {
  const camel = path.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  const name = /** @type {keyof v1.TopicConfigJson} */ (camel);
  const endless = { AgeLimit: "forever", SizeLimit: "unlimited" }[kind];
  const preset = amount ? write({ name, endless }, amount) : "0s";
  return { name, flag, kind, amount, feature, label, hint, endless, preset };
});
const SETTINGS = ALL.filter((it) => it.kind !== "Switch");
const SORTED = [...SETTINGS].sort((a, b) => (a.flag < b.flag ? -1 : 1));

export const LIMITS = SETTINGS.filter((it) => it.feature === "General");
/** They apply only to a compacted topic. */
export const COMPACTION = SORTED.filter((it) => it.feature === "Compaction");
/** They apply only to a tiered topic, and delete no record. */
export const TIERING = SORTED.filter((it) => it.feature === "Tiering");
export const SWITCHES = ALL.filter((it) => it.kind === "Switch").map((it) => ({
  ...it,
  path: it.name,
  name: it.name === "keepUntilSettled" ? "keep" : it.name,
}));

/** The broker leaves some defaults out. @param {Setting} setting @param {v1.TopicConfigJson} config */
const amountOf = ({ name, amount }, config) => BigInt(config[name] ?? amount);

/** A line of a card. @param {Setting} setting @param {v1.TopicConfigJson} config */
export function fact(setting, config) {
  const amount = amountOf(setting, config);
  const show = setting.name.endsWith("Ms") ? duration : bytes;
  return [setting.label, amount < 0n ? setting.endless : show(amount)];
}

/** @param {{name: string, endless?: string}} setting @param {bigint} amount */
function write({ name, endless = "" }, amount) {
  return amount < 0n ? endless : name.endsWith("Ms") ? exactDuration(amount) : exactBytes(amount);
}

/** @param {Setting} setting @param {string} text */
function read({ name, endless }, text) {
  if (endless && [endless, "-1"].includes(text.toLowerCase())) return -1n;
  return name.endsWith("Ms") ? parseDuration(text) : parseBytes(text);
}

/** @param {v1.TopicJson} topic @returns {Values} */
export function valuesOf({ partitionCount, replicationFactor, config = {} }) {
  return {
    ...Object.fromEntries(SETTINGS.map((it) => [it.name, write(it, amountOf(it, config))])),
    partitions: String(partitionCount),
    replicas: String(replicationFactor),
    ...Object.fromEntries(SWITCHES.map((it) => [it.name, config[it.path] ? "on" : ""])),
  };
}

/**
 * Only the fields that the user has changed, so that somebody else's change to another one stays.
 * @param {Values} before @param {Values} values
 */
export function changes(before, values) {
  /** @type {Pick<v1.UpdateTopicRequestJson, "partitionCount" | "replicationFactor"> & {config: v1.TopicConfigJson}} */
  const request = { config: {} };
  const flags = [];
  const paths = [];
  const isChanged = (name = "") => values[name].trim() !== (before[name] ?? "");
  if (isChanged("partitions")) {
    request.partitionCount = Number(parseWhole(values.partitions, "partitions"));
    if (!request.partitionCount) throw new Error("A topic needs at least one partition.");
    flags.push("--partitions", request.partitionCount);
  }
  if (isChanged("replicas")) {
    request.replicationFactor = Number(values.replicas);
    flags.push("--replication-factor", values.replicas);
  }
  const shown = LIMITS.concat(values.compact ? COMPACTION : [], values.tiered ? TIERING : []);
  for (const setting of shown.filter((it) => isChanged(it.name))) {
    const text = values[setting.name].trim();
    paths.push(setting.name);
    if (text) {
      const amount = read(setting, text);
      Object.assign(request.config, { [setting.name]: String(amount) });
      flags.push(`--${setting.flag}`, write(setting, amount));
    } else flags.push("--reset", setting.flag);
  }
  for (const { name, path, flag } of SWITCHES.filter((it) => isChanged(it.name))) {
    Object.assign(request.config, { [path]: Boolean(values[name]) });
    paths.push(path);
    flags.push(`--${flag}=${Boolean(values[name])}`);
  }
  return { request, flags, updateMask: paths.join(",") || undefined };
}

/** Whether the topic may then delete records that it keeps now. @param {Values} before @param {Values} values */
export function keepsLess(before, values) {
  /** @param {Values} of @param {Setting} setting */
  const limit = (of, setting) => {
    // A table keeps its records by default.
    const preset = ((of.compact || of.keyIndex) && setting.endless) || setting.preset;
    const amount = read(setting, of[setting.name].trim() || preset);
    return amount < 0n ? Infinity : amount;
  };
  if (before.keep || values.keep) return before.keep !== values.keep;
  if (values.compact && !before.compact) return true;
  const limits = [...LIMITS.filter((it) => it.endless), ...(values.compact ? COMPACTION : [])];
  return limits.some((it) => limit(values, it) < limit(before, it));
}
