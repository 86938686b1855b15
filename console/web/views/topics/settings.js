// The settings of a topic as the texts of a form, and back.

import { big, parseBytes, parseDuration } from "../../core/parse.js";
import { exactBytes, exactDuration, parseWhole } from "./input.js";

/**
 * `preset` is the default, and `endless` the word for -1.
 * @typedef {Exclude<keyof v1.TopicConfigJson, (typeof SWITCHES)[number]["path"]>} Name
 * @typedef {{name: Name, flag: string, label: string, preset: string, endless?: string}} Setting
 */

/** @type {Setting} */
export const WINDOW = {
  name: "idempotencyWindowMs",
  flag: "idempotency-window",
  label: "Idempotency window",
  preset: "2m",
};

/** @type {Setting[]} */
export const LIMITS = [
  { name: "retentionMs", flag: "retention", label: "Retention", preset: "7d", endless: "forever" },
  {
    name: "retentionBytes",
    flag: "retention-bytes",
    label: "Size per partition",
    preset: "unlimited",
    endless: "unlimited",
  },
  { name: "recordBytesMax", flag: "record-bytes-max", label: "Largest record", preset: "1MiB" },
  { name: "batchBytesMax", flag: "batch-bytes-max", label: "Largest batch", preset: "1088KiB" },
  WINDOW,
];

/** They apply only to a compacted topic. @type {Setting[]} */
export const COMPACTION = [
  { name: "compactAfterMs", flag: "compact-after", label: "Compact after", preset: "0s" },
  { name: "compactWithinMs", flag: "compact-within", label: "Compact within", preset: "7d" },
  {
    name: "tombstoneRetentionMs",
    flag: "tombstone-retention",
    label: "Keep tombstones",
    preset: "1d",
  },
];

/** They apply only to a tiered topic, and delete no record. @type {Setting[]} */
export const TIERING = [
  {
    name: "localRetentionMs",
    flag: "local-retention",
    label: "Local retention",
    preset: "1h",
    endless: "forever",
  },
  {
    name: "localRetentionBytes",
    flag: "local-retention-bytes",
    label: "Local size limit",
    preset: "unlimited",
    endless: "unlimited",
  },
];

const SETTINGS = [...LIMITS, ...COMPACTION, ...TIERING];
const SWITCHES = /** @type {const} */ ([
  { name: "keep", path: "keepUntilSettled", flag: "keep-until-settled" },
  { name: "compact", path: "compact", flag: "compact" },
  { name: "keyIndex", path: "keyIndex", flag: "key-index" },
  { name: "tiered", path: "tiered", flag: "tiered" },
]);

/** The broker leaves some defaults out. @param {Setting} setting @param {v1.TopicConfigJson} config */
export const amountOf = (setting, config) =>
  big(config[setting.name] ?? read(setting, setting.preset));

/** @param {Setting} setting @param {bigint} amount */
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
    request.config[path] = Boolean(values[name]);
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
