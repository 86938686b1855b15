import type { Job } from "./job.js";
import { Task } from "./task.js";

/** The running handlers of several members, by lane. */
export type Claims = Map<Job["lane"], Task>;

/** The records that a member holds, and the order in which they may run. */
export class Backlog {
  readonly tasks = new Set<Task>();
  waiting = 0;
  /** The size of the records that wait or run. */
  bytes = 0;
  /** The waiting jobs by lane. */
  readonly #lanes = new Map<Job["lane"], Job[]>();
  /** Lanes with a waiting job and no running one. They take turns. */
  readonly #ready = new Set<Job["lane"]>();
  /** The broker keeps the order too, but may deliver a record again while its handler still runs. */
  readonly #busy: Claims = new Map();

  constructor(private readonly claims: Claims) {}

  /** Returns the handler that the job waits for. That of another member counts until its limit. */
  blocker({ lane }: Job, now: number): Task | undefined {
    const claim = this.claims.get(lane);
    return this.#busy.get(lane) ?? (claim && now < claim.limitAt ? claim : undefined);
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

  /** Starts up to `count` jobs: all of one lane, or each of a lane of its own. */
  start(
    count: number,
    isOneLane: boolean,
    isReady: (job: Job) => boolean,
    now: number,
  ): Task | undefined {
    const taken: Job[] = [];
    for (const lane of this.#ready) {
      const jobs = this.#lanes.get(lane) ?? [];
      if (!jobs[0] || !isReady(jobs[0]) || this.blocker(jobs[0], now)) continue;
      taken.push(...jobs.splice(0, isOneLane ? count : 1));
      if (jobs.length === 0) this.#lanes.delete(lane);
      this.#ready.delete(lane);
      if (isOneLane || taken.length === count) break;
    }
    const [first, ...rest] = taken;
    if (!first) return undefined;
    const task = new Task([first, ...rest], now);
    for (const { lane } of taken) {
      this.#busy.set(lane, task);
      this.claims.set(lane, task);
    }
    this.waiting -= taken.length;
    this.tasks.add(task);
    return task;
  }

  finish(task: Task): void {
    this.tasks.delete(task);
    for (const { lane, bytes } of task.jobs) {
      this.#busy.delete(lane);
      if (this.claims.get(lane) === task) this.claims.delete(lane);
      if (this.#lanes.has(lane)) this.#ready.add(lane);
      this.bytes -= bytes;
    }
  }
}
