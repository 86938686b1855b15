// The figures of a consumer group, and what is wrong with it.

import { card, facts, format, h, link, notice, stats } from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { markDeclared } from "./actions.js";
import { rateOf, shown, stallOf } from "./trouble.js";
import { hidden, isQueue, sum } from "./words.js";

/** @typedef {v1.DescribeGroupResponseJson} State */

/** @param {State} state */
export function lagOf({ partitions = [] }) {
  return {
    records: sum(partitions, (it) => it.position?.lagRecords),
    ms: Math.max(0, ...partitions.map((it) => Number(it.position?.lagMs ?? 0))),
    isExact: partitions.every((it) => it.position?.lagMs !== undefined),
  };
}

/** @param {State} state */
export function findings(state) {
  const { group = {}, members = [], partitions = [], throttles = [], counts = {} } = state;
  const { stalls = [] } = state;
  // A coordinator of an older release names no stalls, and has only throttles and members to tell.
  const isTold = (/** @type {string | undefined} */ reason) =>
    stalls.some((it) => it.reason === reason);
  const heldBack = throttles.filter((it) => !isTold(it.stall));
  const stalled = members.filter((it) => it.state === "MEMBER_STATE_STALLED").length;
  const topics = new Set(partitions.map((it) => it.position?.topic));
  const missing = group.topics?.names?.filter((it) => !topics.has(it)) ?? [];
  return [
    stalls.map((it) => notice("bad", `Stalled: ${stallOf(it)}`, h("p", visible(it.message ?? "")))),
    heldBack.map(({ reason, message = "" }) =>
      notice(
        "warn",
        `Records are held back: ${format.label(reason, "THROTTLE_REASON_")}`,
        h("p", visible(message)),
      ),
    ),
    !lagOf(state).isExact &&
      notice(
        "warn",
        "The lag may be higher",
        h(
          "p",
          "The leader of a partition does not answer. Check the ",
          link("nodes", ["cluster"]),
          ".",
        ),
      ),
    stalled > 0 &&
      !isTold("STALL_REASON_MEMBER") &&
      notice(
        "warn",
        `${format.plural(stalled, "member makes", "members make")} no progress`,
        h(
          "p",
          "Look at the log of each stalled member. It is removed after its processing timeout.",
        ),
      ),
    counts.skipped &&
      notice(
        "bad",
        `${format.plural(counts.skipped, "record was", "records were")} lost`,
        h(
          "p",
          "Retention or a trim came before the members. Raise the retention, or add members. ",
          link("Show the offsets", ["groups", group.name ?? ""], { state: "lost" }),
        ),
      ),
    state.hasHiddenTopics &&
      notice(
        "info",
        "Some of its topics are hidden",
        h("p", "The figures leave them out. Ask an administrator for describe on all its topics."),
      ),
    missing.length > 0 &&
      notice(
        "info",
        `Waiting for ${missing.join(", ")}`,
        h("p", "Create the topic, or correct its name in the members."),
      ),
  ];
}

/** @param {State} state @param {v1.GroupStatsJson} figures */
export function headline(state, figures) {
  const { group = {}, partitions = [], hasHiddenTopics } = state;
  /** @param {Numeric} value */
  const count = (value) => `${hasHiddenTopics ? "≥ " : ""}${format.count(value)}`;
  const lag = lagOf(state);
  const hint = lag.records ? `oldest waits ${format.duration(lag.ms)}` : "nothing is due";
  const first =
    partitions.length && lag.isExact && !hasHiddenTopics
      ? { label: "Lag", value: format.count(lag.records), hint }
      : { label: "Lag", value: `≥ ${format.count(lag.records)}`, hint: "not all is known" };
  if (!isQueue(group)) {
    const unowned = partitions.filter((it) => !it.memberId).length;
    return stats([
      first,
      {
        label: "Commits",
        value: hasHiddenTopics ? hidden() : shown(rateOf(figures, "commits"), format.rate),
        hint: "in the last minute",
      },
      { label: "Members", value: format.count(group.memberCount) },
      {
        label: "Partitions",
        value: count(partitions.length),
        hint: `${format.count(unowned)} without an owner`,
      },
    ]);
  }
  /** @param {"leased" | "delayed" | "scheduled" | "blocked"} kind */
  const total = (kind) => count(sum(partitions, (it) => it[`${kind}Records`]));
  return stats([
    first,
    { label: "Leased", value: total("leased"), hint: "with a worker" },
    { label: "Delayed", value: total("delayed"), hint: "wait for a retry" },
    { label: "Scheduled", value: total("scheduled"), hint: "wait for their time" },
    group.mode === "GROUP_MODE_QUEUE_BY_KEY" && {
      label: "Blocked",
      value: total("blocked"),
      hint: "wait for their key",
    },
  ]);
}

/** @param {State} state */
export function totals({ group = {}, counts = {}, hasHiddenTopics }) {
  const rows = {
    ...(isQueue(group)
      ? {
          Acked: counts.acked,
          "Retried after a nack": counts.redeliveriesNacked,
          "Retried after an expired lease": counts.redeliveriesLeaseExpired,
          "Retried after a lost member": counts.redeliveriesMemberLost,
          "Retried after a release": counts.redeliveriesReleased,
          "Retried from the dead letters": counts.redeliveriesRedriven,
          "Became dead letters": counts.deadLetters,
          Expired: counts.expired,
        }
      : { Rebalances: counts.rebalances }),
    ...((group.filter || counts.filtered) && { "Did not match the filter": counts.filtered }),
    "Lost to retention or a trim": counts.skipped,
    "Dropped by a reset": counts.dropped,
    "Skipped as damaged": counts.damaged,
  };
  const pairs = Object.entries(rows).map(([label, count]) => [
    label,
    hasHiddenTopics && label !== "Rebalances" ? hidden() : format.count(count),
  ]);
  return card({ title: "Since it was created" }, facts(pairs));
}

/** @param {State} state @param {(id?: string) => string} nodeName */
export function settings({ group = {}, coordinatorId, epoch = "0" }, nodeName) {
  const { config } = group;
  const rows = {
    ...(group.filter && { Filter: h("code.wrap", visible(group.filter)) }),
    ...(config &&
      isQueue(group) && {
        Lease: format.duration(config.leaseMs),
        Attempts: `at most ${format.count(config.attemptsMax)}`,
        "Retry delay": `${format.duration(config.retryDelayMs)}, doubling up to ${format.duration(config.retryDelayMsMax)}`,
        Window: `${format.plural(config.windowRecords, "record")} per partition`,
        Breaker:
          config.breakerPercent === 100 ? "off" : `above ${config.breakerPercent} % dead letters`,
      }),
    ...(group.priorities && {
      Priorities: (group.priorities.topics ?? [])
        .map(({ topic, rank = 0, weight = 1 }) => `${topic}: rank ${rank}, weight ${weight}`)
        .join("; "),
    }),
    ...(group.keyIntervalMs && { "Key interval": format.duration(group.keyIntervalMs) }),
    "Damaged records": group.skipDamaged ? "are skipped" : "hold up their partition",
    Coordinator: nodeName(coordinatorId),
    Epoch: epoch,
  };
  return card({ title: "Settings" }, facts(markDeclared(group, rows)));
}
