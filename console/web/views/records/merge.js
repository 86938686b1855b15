// Merges partitions by time into one page, and decides which offsets to read for that.
// The records of one partition stay in the order of their offsets, whatever their timestamps say.

/**
 * @typedef {{partition: number, from: bigint, to: bigint}} Range
 * @typedef {{partition: number, offset: bigint, time: number}} Place
 */

export const PAGE_RECORDS = 50;
const ROUND_RECORDS_MAX = 20_000;
/** A round may read so many more records than it has asked for. */
const EXCESS_RECORDS_MAX = 1000;

/** @param {Range[]} ranges */
export const total = (ranges) => ranges.reduce((sum, it) => sum + it.to - it.from, 0n);
/** @param {bigint} value @param {{from: bigint, to: bigint}} range */
export function clamp(value, { from, to }) {
  if (value < from) return from;
  if (value > to) return to;
  return value;
}

/** @template {Place} Row */
export class Merge {
  /** The best page so far. It is final once `wanted` returns nothing. @type {Row[]} */
  rows = [];
  #roundRecords = PAGE_RECORDS * 2;
  /** The records that each window of this round should have. */
  #windowRecords = 0;
  /** A round that finds more records must be abandoned for `narrow`. */
  recordsMax = 0;
  /**
   * `from` and `to` are the unread offsets; `time` is that of the record that was read last.
   * `stretch` widens the windows where compaction has left holes.
   */
  #lanes;

  /** @param {Range[]} ranges @param {{backward: boolean, searches: boolean}} options */
  constructor(ranges, options) {
    this.options = options;
    // A round costs a read in each partition, so a search in many of them starts with larger rounds.
    if (options.searches) this.#roundRecords += Math.min(ranges.length * 10, ROUND_RECORDS_MAX);
    const time = options.backward ? Infinity : -Infinity;
    this.#lanes = new Map(
      ranges.map((it) => [
        it.partition,
        { ...it, time, stretch: 1n, found: /** @type {Row[]} */ ([]), taken: 0 },
      ]),
    );
  }

  /** The next windows of those partitions that may still change the page. @returns {Range[]} */
  wanted() {
    const last = this.rows[PAGE_RECORDS - 1];
    const lanes = [...this.#lanes.values()].filter(
      (it) =>
        it.from < it.to && it.taken === it.found.length && (!last || this.#precedes(it, last)),
    );
    const share = Math.ceil(this.#roundRecords / Math.max(lanes.length, 1));
    this.#windowRecords = this.options.searches ? share : Math.min(share, PAGE_RECORDS);
    this.recordsMax = 2 * this.#windowRecords * lanes.length + EXCESS_RECORDS_MAX;
    const size = BigInt(this.#windowRecords);
    return lanes.map(({ partition, from, to, stretch }) =>
      this.options.backward
        ? { partition, from: clamp(to - size * stretch, { from, to }), to }
        : { partition, from, to: clamp(from + size * stretch, { from, to }) },
    );
  }

  /** Says that a stretched window has reached beyond its holes. */
  narrow() {
    for (const lane of this.#lanes.values()) lane.stretch = lane.stretch / 8n || 1n;
  }

  /**
   * Takes what one round has read, with the rows in ascending order.
   * @param {(Range & {rows: Row[], time?: number, count?: number})[]} windows `count` is that of all records, if it is known.
   */
  add(windows) {
    for (const { partition, from, to, rows, time, count = Infinity } of windows) {
      const lane = this.#lanes.get(partition);
      if (!lane) continue;
      if (this.options.backward) lane.to = clamp(from, lane);
      else lane.from = clamp(to, lane);
      if (2 * count < this.#windowRecords) lane.stretch *= 4n;
      lane.time = time ?? lane.time;
      lane.found.push(...(this.options.backward ? rows.toReversed() : rows));
    }
    this.#roundRecords = Math.min(this.#roundRecords * 4, ROUND_RECORDS_MAX);
    this.#select();
  }

  /** The offsets that later pages have to look at. @returns {Range[]} */
  rest() {
    const ranges = [...this.#lanes.values()].map(({ partition, from, to, found, taken }) => {
      const next = found[taken]?.offset;
      if (next === undefined) return { partition, from, to };
      return this.options.backward
        ? { partition, from, to: next + 1n }
        : { partition, from: next, to };
    });
    return ranges.filter((it) => it.from < it.to);
  }

  #select() {
    const lanes = [...this.#lanes.values()];
    for (const lane of lanes) lane.taken = 0;
    this.rows = [];
    while (this.rows.length < PAGE_RECORDS) {
      let best;
      for (const lane of lanes) {
        const row = lane.found[lane.taken];
        if (row && (!best || this.#precedes(row, best.row))) best = { lane, row };
      }
      if (!best) break;
      best.lane.taken += 1;
      this.rows.push(best.row);
    }
    // Further rounds can only push rows off the page. One more is kept, where the next page starts.
    for (const lane of lanes) lane.found.splice(lane.taken + 1);
  }

  /** @param {{time: number, partition: number}} one @param {Place} other */
  #precedes(one, other) {
    if (one.time === other.time) return one.partition < other.partition;
    return this.options.backward === one.time > other.time;
  }
}

/**
 * Cuts ranges to their newest offsets, at most `count` in all. Quiet partitions lose nothing to busy ones.
 * @param {Range[]} ranges @param {bigint} count
 */
export function newest(ranges, count) {
  const ascending = ranges.toSorted((a, b) => Number(a.to - a.from - (b.to - b.from)));
  let left = count;
  return ascending.map((range, index) => {
    const from = clamp(range.to - left / BigInt(ranges.length - index), range);
    left -= range.to - from;
    return { ...range, from };
  });
}
