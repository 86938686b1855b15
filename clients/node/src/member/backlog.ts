import type { ConsumedRecord } from "../record.js";

/** A record that a member holds. */
export interface Job {
  record: ConsumedRecord;
  /** That of the record, which a handler may change. */
  offset: bigint;
  attempt: number;
  /** Topic and partition; see {@link placeOf}. */
  place: string;
  leaseId: bigint;
  /** The jobs of a lane run one at a time, in their order. */
  lane: string | symbol;
  bytes: number;
}

export function placeOf({ topic, partition }: { topic: string; partition: number }): string {
  return `${topic}/${partition}`;
}

/** The records that a member holds, and the order in which they may run. */
export class Backlog {
  waiting = 0;
  /** The size of the records that wait or run. */
  bytes = 0;
  /** The waiting jobs by lane. */
  readonly #lanes = new Map<Job["lane"], Job[]>();
  /** Lanes with a waiting job and no running one. They take turns. */
  readonly #ready = new Set<Job["lane"]>();
  /** The broker keeps the order too, but may deliver a record again while its handler still runs. */
  readonly #busy = new Set<Job["lane"]>();

  get running(): number {
    return this.#busy.size;
  }

  push(job: Job): void {
    const lane = this.#lanes.get(job.lane);
    if (lane) lane.push(job);
    else this.#lanes.set(job.lane, [job]);
    if (!this.#busy.has(job.lane)) this.#ready.add(job.lane);
    this.waiting++;
    this.bytes += job.bytes;
  }

  /** Drops waiting jobs, and returns them. */
  remove(isDropped: (job: Job) => boolean): Job[] {
    const dropped: Job[] = [];
    for (const [lane, jobs] of this.#lanes) {
      const kept: Job[] = [];
      for (const job of jobs) (isDropped(job) ? dropped : kept).push(job);
      if (kept.length > 0) {
        this.#lanes.set(lane, kept);
      } else {
        this.#lanes.delete(lane);
        this.#ready.delete(lane);
      }
    }
    this.waiting -= dropped.length;
    for (const job of dropped) this.bytes -= job.bytes;
    return dropped;
  }

  start(): Job | undefined {
    const [lane] = this.#ready;
    if (lane === undefined) return undefined;
    const jobs = this.#lanes.get(lane) ?? [];
    if (jobs.length === 1) this.#lanes.delete(lane);
    this.#ready.delete(lane);
    this.#busy.add(lane);
    this.waiting--;
    return jobs.shift();
  }

  finish(job: Job): void {
    this.#busy.delete(job.lane);
    if (this.#lanes.has(job.lane)) this.#ready.add(job.lane);
    this.bytes -= job.bytes;
  }
}
