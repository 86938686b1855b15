// Rates and latencies from two readings of the nodes' counters, or from a sample of their history.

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
    /** @param {number} quantile */
    latencyMs: (quantile) => quantileOf([...buckets], quantile),
  };
}

/** The same for a sample of the history. @param {v1.ClusterSampleJson} sample @param {v1.NodeStatsJson[]} nodes */
export function sampleRates(sample, nodes) {
  const counts = sample.produceLatencyCounts ?? [];
  const buckets = (nodes[0]?.produceLatency ?? []).map(({ upperBoundUs }, index) => [
    Number(upperBoundUs ?? Infinity) / 1000,
    Number(counts[index] ?? 0),
  ]);
  /** @type {ReturnType<typeof rates>} */
  const found = {
    perSecond: (name) => (1000 * Number(sample[name] ?? 0)) / Number(sample.durationMs),
    latencyMs: (quantile) => quantileOf(buckets, quantile),
  };
  return found;
}

/**
 * Interpolates within a bucket, as Prometheus does.
 * @param {number[][]} buckets Each has its upper bound and its count. @param {number} quantile
 */
function quantileOf(buckets, quantile) {
  let rank = quantile * buckets.reduce((sum, [, count]) => sum + count, 0);
  let low = 0;
  for (const [high, count] of buckets.toSorted(([a], [b]) => a - b)) {
    if (count && rank <= count)
      return high === Infinity ? low : low + ((high - low) * rank) / count;
    rank -= count;
    low = high;
  }
  return undefined;
}

/** @param {string} [old] @param {string} [now] */
const growth = (old, now) => Number(big(now) - big(old));
