// The settings of a topic as the texts of a form, and back.

import { big, parseBytes, parseDuration } from "../../core/parse.js";
import { exactBytes, exactDuration, parseWhole } from "./input.js";

/** `preset` is the default, and `endless` the word for -1. */
export const SETTINGS = /** @type {const} */ ([
  { name: "retentionMs", flag: "retention", label: "Retention", preset: "7d", endless: "forever" },
  {
    name: "retentionBytes",
    flag: "retention-bytes",
    label: "Size per partition",
    preset: "unlimited",
    endless: "unlimited",
  },
  {
    name: "recordBytesMax",
    flag: "record-bytes-max",
    label: "Largest record",
    preset: "1MiB",
    endless: "",
  },
  {
    name: "batchBytesMax",
    flag: "batch-bytes-max",
    label: "Largest batch",
    preset: "1088KiB",
    endless: "",
  },
  {
    name: "idempotencyWindowMs",
    flag: "idempotency-window",
    label: "Idempotency window",
    preset: "2m",
    endless: "",
  },
]);

/** The broker leaves the default window out. */
export const WINDOW_MS_DEFAULT = 120_000;

/** @param {(typeof SETTINGS)[number]} setting @param {bigint} amount */
function write({ name, endless }, amount) {
  return amount < 0n ? endless : name.endsWith("Ms") ? exactDuration(amount) : exactBytes(amount);
}

/** @param {(typeof SETTINGS)[number]} setting @param {string} text */
function read({ name, endless }, text) {
  if (endless && [endless, "-1"].includes(text.toLowerCase())) return -1n;
  return name.endsWith("Ms") ? parseDuration(text) : parseBytes(text);
}

/** @param {v1.TopicJson} topic @returns {Values} */
export function valuesOf({ partitionCount, replicationFactor, config = {} }) {
  const all = { idempotencyWindowMs: WINDOW_MS_DEFAULT, ...config };
  return {
    ...Object.fromEntries(SETTINGS.map((it) => [it.name, write(it, big(all[it.name]))])),
    partitions: String(partitionCount),
    replicas: String(replicationFactor),
    keep: config.keepUntilSettled ? "on" : "",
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
  for (const setting of SETTINGS.filter((it) => isChanged(it.name))) {
    const text = values[setting.name].trim();
    paths.push(setting.name);
    if (text) {
      const amount = read(setting, text);
      Object.assign(request.config, { [setting.name]: String(amount) });
      flags.push(`--${setting.flag}`, write(setting, amount));
    } else flags.push("--reset", setting.flag);
  }
  if (isChanged("keep")) {
    request.config.keepUntilSettled = Boolean(values.keep);
    paths.push("keepUntilSettled");
    flags.push(`--keep-until-settled=${Boolean(values.keep)}`);
  }
  return { request, flags, updateMask: paths.join(",") || undefined };
}

/** Whether the topic may then delete records that it keeps now. @param {Values} before @param {Values} values */
export function keepsLess(before, values) {
  const limit = (/** @type {Values} */ of, index = 0) => {
    const setting = SETTINGS[index];
    const amount = read(setting, of[setting.name].trim() || setting.preset);
    return amount < 0n ? Infinity : amount;
  };
  if (before.keep || values.keep) return before.keep !== values.keep;
  return [0, 1].some((index) => limit(values, index) < limit(before, index));
}
