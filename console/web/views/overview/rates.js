// Rates and latencies from two readings of the nodes' counters.

import { big } from "../../core/parse.js";

/** @param {v1.NodeStatsJson[]} before @param {v1.NodeStatsJson[]} after */
export function rates(before, after) {
  // A node that has restarted counts from 0 again, and has no rate until its next reading.
  const pairs = after.flatMap((now) => {
    const old = before.find((it) => it.nodeId === now.nodeId && it.startTimeMs === now.startTimeMs);
    const ms = growth(old?.uptimeMs, now.uptimeMs);
    return old && ms > 0 ? [{ old, now, ms }] : [];
  });
  /** Calls by the upper bound of their bucket, in ms. @type {Map<number, number>} */
  const buckets = new Map();
  for (const { old, now } of pairs) {
    for (const [index, { upperBoundUs, count }] of (now.produceLatency ?? []).entries()) {
      const bound = Number(upperBoundUs ?? Infinity) / 1000;
      buckets.set(
        bound,
        (buckets.get(bound) ?? 0) + growth(old.produceLatency?.[index]?.count, count),
      );
    }
  }
  return {
    /** @param {`${"produced" | "consumed"}${"Records" | "Bytes"}`} name */
    perSecond(name) {
      if (!pairs.length) return undefined;
      return pairs.reduce(
        (sum, { old, now, ms }) => sum + (1000 * growth(old[name], now[name])) / ms,
        0,
      );
    },
    /** Interpolates within a bucket, as Prometheus does. @param {number} quantile */
    latencyMs(quantile) {
      let rank = quantile * [...buckets.values()].reduce((sum, count) => sum + count, 0);
      let low = 0;
      for (const [high, count] of [...buckets].sort(([a], [b]) => a - b)) {
        if (count && rank <= count)
          return high === Infinity ? low : low + ((high - low) * rank) / count;
        rank -= count;
        low = high;
      }
      return undefined;
    },
  };
}

/** @param {string} [old] @param {string} [now] */
const growth = (old, now) => Number(big(now) - big(old));
