// Rates of topics, from the differences of their counters.

/** @typedef {v1.TopicStatsJson & {at: number, recordRate?: number, byteRate?: number, trend: number[]}} Measured */

const TREND_MAX = 20;
/** After a longer pause, as of a hidden tab, the average says nothing about now. */
const AGE_MS_MAX = 20_000;

/** @param {Measured | undefined} before @param {v1.TopicStatsJson} now @param {number} at @returns {Measured} */
export function measure(before, now, at) {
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
