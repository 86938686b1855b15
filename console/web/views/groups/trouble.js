// What a consumer group has done in the last minutes, and why its records fail or wait.

import {
  badge,
  call,
  card,
  chart,
  format,
  h,
  link,
  meter,
  notice,
  patch,
  perSecond,
  stats,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { hidden, known } from "./words.js";

/** Consumer groups that the overview names. */
const TROUBLED_MAX = 8;

/** @type {Record<string, string>} */
const STALLS = {
  filter: "its filter fails",
  damaged: "records are damaged",
  "dead letters": "dead letters cannot be written",
  breaker: "its breaker has paused it",
  unavailable: "a partition cannot be read",
  limit: "it has reached a limit",
  member: "a member makes no progress",
};

/** @param {v1.GroupStallJson} stall */
export const stallOf = ({ reason }) =>
  STALLS[format.label(reason, "STALL_REASON_")] ?? "it cannot go on";

/** The part of the deliveries that have failed, if there were any. @param {v1.GroupSampleJson} [sample] */
export function failedPart({ acked = "0", failed = "0" } = {}) {
  const all = Number(acked) + Number(failed);
  return all ? Number(failed) / all : undefined;
}

/** Rounds to neither 0 nor 100. @param {number} part */
export function percent(part) {
  if (part > 0 && part < 0.01) return "< 1 %";
  return `${part < 1 ? Math.min(99, Math.round(100 * part)) : 100} %`;
}

/** @param {v1.GroupStatsJson | undefined} figures @param {"acked" | "redeliveries" | "deadLetters" | "commits"} name */
export function rateOf({ lastMinute } = {}, name) {
  return lastMinute && perSecond(lastMinute[name], lastMinute);
}

/** @param {number | undefined} value @param {(value: number) => string} show */
export const shown = (value, show) => (value === undefined ? known(value) : show(value));

/** @param {string} name @param {AbortSignal} signal */
export async function recentFigures(name, signal) {
  const request = { groups: [name], withHistory: true };
  return (await call("StatsService/GetGroupStats", request, { signal })).groups?.[0] ?? {};
}

/** The rates of a queue in the last minute. @param {string} name @param {v1.GroupStatsJson} figures @param {boolean} [isHidden] */
export function outcomes(name, figures, isHidden) {
  const { lastMinute, deadLetters, failing } = figures;
  /** @param {"acked" | "redeliveries" | "deadLetters"} count */
  const rate = (count) => (isHidden ? hidden() : shown(rateOf(figures, count), format.rate));
  const part = failedPart(lastMinute);
  const hint = lastMinute && `in the last ${spanOf(lastMinute)}`;
  const hasLetters = Number(deadLetters) > 0;
  return stats([
    { label: "Acks", value: rate("acked"), hint },
    { label: "Retries", value: rate("redeliveries"), hint },
    {
      label: "Failures",
      value: isHidden ? hidden() : shown(part, percent),
      hint: lastMinute && (part === undefined ? "no deliveries have ended" : failures(lastMinute)),
      tone: failing && lastMinute?.failed ? "bad" : undefined,
    },
    {
      label: "New dead letters",
      value: rate("deadLetters"),
      hint: hasLetters
        ? link(`${format.count(deadLetters)} to retry or purge`, ["dead-letters", name])
        : deadLetters && "none wait",
      tone: lastMinute?.deadLetters ? "bad" : undefined,
    },
  ]);
}

/** @param {v1.GroupSampleJson} sample */
const spanOf = ({ durationMs = 0 }) =>
  durationMs < 60_000 ? `${Math.round(durationMs / 1000)} s` : "minute";

/** @param {v1.GroupSampleJson} sample */
const failures = ({ acked = "0", failed = "0" }) =>
  `${format.count(failed)} of ${format.plural(Number(acked) + Number(failed), "delivery", "deliveries")}`;

/** @param {string} name @param {v1.GroupStatsJson} figures */
function causesCard(name, { causes = [], hasHiddenDetails }) {
  const most = Number(causes[0]?.count);
  const rows = causes.map(({ reason, detail, count, lastTimeMs }) =>
    h(
      "li",
      h("b.num", format.count(count)),
      meter(Number(count) / most, "Compared with the commonest cause", "bad"),
      h(
        "span.wrap",
        badge(format.label(reason, "FAILURE_REASON_") || "other"),
        " ",
        detail && h("bdi", visible(detail)),
      ),
      h("span.muted.small", format.ago(Math.min(Date.now(), Number(lastTimeMs)))),
    ),
  );
  const hint = hasHiddenDetails
    ? `In the last 5 minutes. Their details need consume on ${name}.dlq.`
    : "In the last 5 minutes";
  return rows.length > 0 && card({ title: "Causes of failures", hint }, h("ol.causes", rows));
}

/** The causes and the charts of one consumer group. @param {string} name @param {boolean} queue */
export function recentPart(name, queue) {
  /** @type {("acked" | "redeliveries" | "deadLetters" | "commits")[]} */
  const counts = queue ? ["acked", "redeliveries", "deadLetters"] : ["commits"];
  const work = chart({
    title: queue ? "Outcomes" : "Progress",
    series: queue ? ["Acks", "Retries", "Dead letters"] : ["Commits"],
    format: format.rate,
    key: `work/${queue}/${name}`,
  });
  const lag = chart({
    title: "Lag",
    series: ["Records"],
    format: format.compact,
    key: `lag/${name}`,
  });
  const causes = h("div.status");
  return {
    elements: [causes, h("div.pairs", work.element, lag.element)],
    /** @param {v1.GroupStatsJson} figures @param {number | undefined} lagNow It is newer than the figures. */
    show(figures, lagNow) {
      const { history } = figures;
      patch(causes, causesCard(name, figures));
      if (!history) {
        work.add([]);
        return lag.add([lagNow]);
      }
      work.setHistory(history, (it) => counts.map((count) => perSecond(it[count], it)));
      lag.setHistory(history, (it) => [it === history.at(-1) ? lagNow : Number(it.lagRecords)]);
    },
  };
}

/** For the overview. @param {v1.GetClusterStatsResponseJson} figures */
export function troubledGroups({ stalledGroups = [], stalledGroupCount = 0, failingGroups = [] }) {
  /** @param {v1.GroupStatsJson[]} groups @param {number} count @param {(group: v1.GroupStatsJson) => string} why */
  const lines = (groups, count, why) => {
    const named = groups.slice(0, TROUBLED_MAX);
    const more = count - named.length;
    return [
      named.map(({ group = "" }, index) =>
        h("p.wrap", link(group, ["groups", group]), `: ${why(named[index])}`),
      ),
      more > 0 && h("p", link(`${format.count(more)} more`, ["groups"])),
    ];
  };
  /** @param {v1.GroupStatsJson} group */
  const failing = ({ lastMinute = {} }) =>
    [
      lastMinute.failed && `${failures(lastMinute)} failed`,
      lastMinute.deadLetters && format.plural(lastMinute.deadLetters, "new dead letter"),
    ]
      .filter(Boolean)
      .join(", ");
  return [
    stalledGroupCount > 0 &&
      notice(
        "bad",
        `${format.plural(stalledGroupCount, "consumer group is", "consumer groups are")} stalled`,
        lines(stalledGroups, stalledGroupCount, ({ stalls = [] }) =>
          stalls.map(stallOf).join(", "),
        ),
      ),
    failingGroups.length > 0 &&
      notice(
        "warn",
        "Records have failed in the last minute",
        lines(failingGroups, failingGroups.length, failing),
      ),
  ];
}
