import type { Backlog } from "./backlog.js";
import type { Job } from "./job.js";
import type { MemberSettings } from "./settings.js";
import type { Task } from "./task.js";

/** A worker fetches so much work ahead, unless a round trip takes longer. */
const AHEAD_MS = 100;
const RECORDS_MAX = 256;
/** So many records must have been fast before any is fetched ahead. */
const STREAK_MIN = 4;
/** The weight of the latest duration in the average. */
const WEIGHT = 0.2;
/** A record that has waited so long proves the estimate wrong. */
const WAIT_MS_MAX = 1000;

/** How many records a member fetches ahead, and which of them a worker should give back. */
export class Prefetch {
  /** The quickest one of this stream. */
  roundTripMs = Number.POSITIVE_INFINITY;
  #recordMs = 0;
  /** Fast records in a row. As a limit, it lets the prefetch double with each round trip. */
  #streak = 0;
  #isSlow = false;

  constructor(
    private readonly settings: MemberSettings,
    private readonly backlog: Backlog,
  ) {}

  get records(): number {
    const { prefetchRecords, concurrency, mode } = this.settings;
    if (mode !== "log" && this.#isHung) return 0;
    if (prefetchRecords !== undefined) return prefetchRecords;
    if (this.#streak < STREAK_MIN) return 0;
    return Math.floor(Math.min((this.#aheadMs * concurrency) / this.#recordMs, this.#streak));
  }

  get isFar(): boolean {
    return this.roundTripMs > AHEAD_MS && Number.isFinite(this.roundTripMs);
  }

  /** A handler that takes longer is slow. Half of it must last until the other half has arrived. */
  get #aheadMs(): number {
    return this.isFar ? 4 * this.roundTripMs : AHEAD_MS;
  }

  get #isBusy(): boolean {
    return this.backlog.tasks.size >= this.settings.concurrency;
  }

  get #isHung(): boolean {
    for (const task of this.backlog.tasks) if (!task.isOverdue) return false;
    return this.#isBusy;
  }

  measure({ jobs, startedAt }: Task, hasFailed: boolean, now: number): void {
    const recordMs = (now - startedAt) / jobs.length;
    this.#recordMs += (recordMs - this.#recordMs) * (this.#streak === 0 ? 1 : WEIGHT);
    this.#isSlow = this.#recordMs * jobs.length > this.#aheadMs;
    if (this.#isSlow) this.#streak = 0;
    // A worker that fails fast must not draw the records away from healthy ones.
    else if (hasFailed) this.#streak >>= 1;
    else this.#streak = Math.min(this.#streak + jobs.length, RECORDS_MAX);
  }

  /** Removes the waiting jobs that another member would start sooner. */
  takeSurplus(now: number): Job[] {
    const isAdaptive = this.settings.prefetchRecords === undefined;
    const waitMsMax = isAdaptive
      ? WAIT_MS_MAX + this.#aheadMs - AHEAD_MS
      : this.settings.extensionLimitMs;
    // Credit cannot be taken back, so the records that still come for it go back at once.
    const isStuck = this.#isHung || (isAdaptive && this.#isSlow && this.#isBusy);
    // A record whose earlier delivery still runs stays, or another process would run it too.
    const surplus = this.backlog.remove(
      (job) => (isStuck || now - job.receivedAt >= waitMsMax) && !this.backlog.blocker(job, now),
    );
    if (surplus.length > 0) {
      this.#isSlow = true;
      this.#streak = 0;
    }
    return surplus;
  }
}
