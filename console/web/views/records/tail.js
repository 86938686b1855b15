// Follows the end of a topic at a bounded cost. When a second's budget is spent, it closes its
// stream and jumps ahead, so neither the node nor the tab works on records that nobody could read.

import { big, sleep } from "../../kit.js";
import { newest, PAGE_RECORDS, total } from "./merge.js";
import { addGap, consume, findRanges, lengthOf, searches, toGap, toRow } from "./read.js";

export const TAIL_ROWS = 100;
const RECORDS_PER_SECOND = 1000;
const SEARCHED_PER_SECOND = 20_000;
const LENGTH_PER_SECOND = 8 << 20;

export class Tail {
  /** Newest first. @type {import("./read.js").Row[]} */
  rows = [];
  /** @type {import("./read.js").Gap[]} */
  gaps = [];
  /** Each record since the start counts as read or as skipped, or is in a gap. */
  read = 0;
  skipped = 0n;
  /** @type {Map<number, bigint>} */
  #positions;
  #isFlooded = false;

  /** @param {import("./read.js").Source} source @param {import("./read.js").Range[]} past */
  constructor(source, past) {
    this.source = source;
    this.budget = searches(source) ? SEARCHED_PER_SECOND : RECORDS_PER_SECOND;
    this.#positions = new Map(past.map((it) => [it.partition, it.to]));
  }

  /** May be called again after it has failed. @param {AbortSignal} signal @param {() => void} changed */
  async run(signal, changed) {
    for (;;) {
      await this.#jump(signal);
      await sleep(await this.#follow(signal, changed), signal);
    }
  }

  /** @param {AbortSignal} signal */
  async #jump(signal) {
    const backlog = (await findRanges(this.source, {}, signal)).map(({ partition, to }) => {
      const from = this.#positions.get(partition) ?? 0n;
      // A node that has just started may know an older end.
      return { partition, from, to: to < from ? from : to };
    });
    const count = this.#isFlooded ? PAGE_RECORDS : this.budget;
    const kept = newest(backlog, BigInt(count));
    this.skipped += total(backlog) - total(kept);
    for (const { partition, from } of kept) this.#positions.set(partition, from);
  }

  /** Reads until the budget is spent, and returns the rest of that second. @param {AbortSignal} signal @param {() => void} changed */
  async #follow(signal, changed) {
    const { source } = this;
    const partitions = [...this.#positions].map(([partition, offset]) => ({
      partition,
      start: { offset: String(offset) },
    }));
    const request = {
      partitions,
      follow: true,
      allPartitions: source.partitions.length === 0,
      heartbeatIntervalMs: source.filter ? 1000 : 0,
    };
    let second = { end: 0, records: 0, length: 0 };
    for await (const { records: batch, gap, heartbeat } of consume(source, request, signal)) {
      const now = performance.now();
      if (now > second.end) second = { end: now + 1000, records: 0, length: 0 };
      if (gap) {
        addGap(this.gaps, toGap(gap));
        this.#positions.set(gap.partition ?? 0, big(gap.toOffset));
      }
      if (batch) this.#take(batch);
      if (source.filter) for (const it of heartbeat?.positions ?? []) this.#take(it);
      for (const { record = {} } of batch?.records ?? []) {
        second.records += 1;
        second.length += lengthOf(record);
      }
      changed();
      this.#isFlooded = second.length > LENGTH_PER_SECOND;
      // A slow link never spends the budget, but falls behind.
      const lag = big(batch?.endOffset) - big(batch?.nextOffset);
      if (this.#isFlooded || second.records > this.budget || lag > this.budget)
        return second.end - now;
    }
    return 1000;
  }

  /** @param {v1.ConsumeRecordsJson} batch */
  #take({ partition = 0, records = [], nextOffset }) {
    const found = records.filter((it) => this.source.match?.(it.record ?? {}) ?? true);
    const rows = found.slice(-TAIL_ROWS).map((it) => toRow(this.source, partition, it));
    this.rows = [...rows.reverse(), ...this.rows].slice(0, TAIL_ROWS);
    this.read += Number(big(nextOffset) - (this.#positions.get(partition) ?? 0n));
    this.#positions.set(partition, big(nextOffset));
  }
}
