// Rates of topics: from their history at first, and then from the differences of their counters.

/** @typedef {v1.TopicStatsJson & {at: number, recordRate?: number, byteRate?: number, trend: number[]}} Measured */

const TREND_MAX = 20;
/** After a longer pause, as of a hidden tab, the average says nothing about now. */
const AGE_MS_MAX = 20_000;

/** Records and bytes per second. @param {v1.TopicSampleJson} sample */
export const ratesOf = ({ producedRecords = "0", producedBytes = "0", durationMs = 1 }) =>
  [producedRecords, producedBytes].map((it) => (1000 * Number(it)) / durationMs);

/** @param {Measured | undefined} before @param {v1.TopicStatsJson} now @param {number} at @returns {Measured} */
export function measure(before, { history = [], ...now }, at) {
  if (history.length) {
    const rates = history.slice(-TREND_MAX).map(ratesOf);
    const [recordRate, byteRate] = rates[rates.length - 1];
    return { ...now, at, recordRate, byteRate, trend: rates.map(([it]) => it) };
  }
  const isWhole = !before?.missingPartitionCount && !now.missingPartitionCount;
  if (!before || before.topicId !== now.topicId || !isWhole || at - before.at > AGE_MS_MAX) {
    return { ...now, at, trend: [] };
  }
  /** @param {"producedRecords" | "producedBytes"} name */
  const rate = (name) =>
    Math.max(0, Number(BigInt(now[name] ?? 0) - BigInt(before[name] ?? 0)) * 1000) /
    (at - before.at);
  const recordRate = rate("producedRecords");
  return {
    ...now,
    at,
    recordRate,
    byteRate: rate("producedBytes"),
    trend: [...before.trend, recordRate].slice(-TREND_MAX),
  };
}
