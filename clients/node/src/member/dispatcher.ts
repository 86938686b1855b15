import { isTooLarge, KeldaError, messageOf, RejectError } from "../errors.js";
import { SettleAction } from "../gen/kelda/v1/group_pb.js";
import { Backlog, type Claims } from "./backlog.js";
import { NackError } from "./handler.js";
import { Handovers } from "./handovers.js";
import type { Job } from "./job.js";
import { Leases, RELEASE, type Verdict } from "./leases.js";
import type { Notice } from "./options.js";
import { Partitions } from "./partitions.js";
import { Prefetch } from "./prefetch.js";
import { Results } from "./results.js";
import type { MemberSettings } from "./settings.js";
import type { Failure, Task } from "./task.js";

/** Running and waiting records are checked at this interval, which costs less than a timer each. */
const REVIEW_MS = 100;
/** Without a delay, the record of a hung handler would come straight back for a free one. */
const RELEASE_LATER: Verdict = { action: SettleAction.RELEASE, durationMs: 1000n };
/** The input is no longer this member's. That lasts, so later tasks of its partition fail too. */
const LOST = ["LEASE_LOST", "STALE_EPOCH", "SESSION_ENDED", "MEMBER_FENCED", "UNKNOWN_GROUP"];
/** No record is to blame for these. */
const FATAL = ["PERMISSION_DENIED", "UNAUTHENTICATED", "UNIMPLEMENTED"];

/** Decides when handlers start and should stop, and what their ends mean. It has no I/O and no clock. */
export class Dispatcher {
  readonly backlog: Backlog;
  readonly handovers: Handovers;
  readonly partitions: Partitions;
  readonly prefetch: Prefetch;
  readonly results = new Results();
  leases: Leases;
  /** Most records for one call of the handler. */
  batchRecords = 1;
  /** The first error that ends the member, such as that of a handler in LOG mode. */
  failure: Failure | undefined;
  isStopped = false;
  #reviewAt = 0;

  constructor(
    private readonly settings: MemberSettings,
    private readonly notices: Notice[],
    claims: Claims,
  ) {
    this.backlog = new Backlog(claims);
    this.handovers = new Handovers(settings);
    this.partitions = new Partitions(this.backlog, this.handovers);
    this.prefetch = new Prefetch(settings, this.backlog);
    this.leases = new Leases(this.backlog);
  }

  /** Whether it has stopped, and no handler, callback or transaction is left. */
  get isIdle(): boolean {
    return (
      this.isStopped &&
      this.backlog.tasks.size === 0 &&
      this.handovers.isIdle &&
      this.results.isEmpty
    );
  }

  /** The records that idle handlers could take now. */
  get freeRecords(): number {
    return (this.settings.concurrency - this.backlog.tasks.size) * this.batchRecords;
  }

  /** When {@link Dispatcher.review} is due. */
  get reviewAt(): number {
    const { waiting, tasks } = this.backlog;
    return waiting + tasks.size > 0 ? this.#reviewAt : Number.POSITIVE_INFINITY;
  }

  get #isLog(): boolean {
    return this.settings.mode === "log";
  }

  /** Starts no more handlers, and asks the running ones to stop. */
  stop(failure?: Failure): void {
    this.failure ??= failure;
    this.isStopped = true;
    this.handovers.stop();
    this.interrupt("the member stops");
  }

  interrupt(why: string): void {
    for (const task of this.backlog.tasks) task.stop(why);
  }

  /** Forgets all partitions and leases. Running handlers keep their lanes. */
  loseSession(now: number): void {
    this.interrupt("the session is lost");
    this.backlog.remove(() => true);
    this.partitions.assign([], now + this.settings.revokeTimeoutMs);
    this.leases = new Leases(this.backlog);
  }

  admit(job: Job, leaseLeftMs: number, now: number): void {
    const isNew = this.#isLog
      ? this.partitions.admit(job)
      : this.leases.admit(job, leaseLeftMs, now);
    if (isNew) this.backlog.push(job);
    this.#reviewAt = now;
  }

  /** Stops handlers that are overdue or have no lease, and releases records that wait in vain. */
  review(now: number): void {
    if (now < this.#reviewAt) return;
    this.#reviewAt = now + REVIEW_MS;
    for (const task of this.backlog.tasks) {
      if (task.jobs.some((job) => this.leases.hasEnded(job, now))) task.stop("the lease is lost");
      if (task.isOverdue || now < task.limitAt) continue;
      task.isOverdue = true;
      task.stop("the lease has reached extensionLimitMs");
      for (const job of task.jobs) this.leases.abandon(job);
      this.notices.push({ type: "overdue", record: task.jobs[0].record });
    }
    if (this.#isLog || this.isStopped) return;
    const isBehindHung = (job: Job) => this.backlog.blocker(job, now)?.isOverdue === true;
    for (const job of this.backlog.remove(isBehindHung)) this.leases.settle(job, RELEASE_LATER);
    for (const job of this.prefetch.takeSurplus(now)) this.leases.settle(job, RELEASE);
  }

  /** Returns the next call of the handler that may start now. It never waits to fill a batch. */
  start(now: number): Task | undefined {
    if (this.isStopped || this.freeRecords <= 0 || this.results.isFull) return undefined;
    const isReady = (job: Job) => this.partitions.isReady(job);
    const task = this.backlog.start(this.batchRecords, this.#isLog, isReady, now);
    if (task && this.#isLog) this.partitions.start(task);
    else if (task) task.limitAt = now + this.settings.extensionLimitMs;
    return task;
  }

  finish(task: Task, failure: Failure | undefined, now: number): void {
    this.backlog.finish(task);
    const hasOutputs = !failure && task.outputs !== undefined;
    if (hasOutputs) this.results.push(task);
    if (this.results.hasFailed) this.abandonResults();
    if (failure && !task.isAbort(failure)) {
      this.notices.push({ type: "failed", record: task.jobs[0].record, error: failure.error });
    }
    if (this.#isLog) {
      if (failure && !task.hasObeyed(failure)) this.stop(failure);
      this.partitions.finish(task, !failure);
      return;
    }
    this.prefetch.measure(task, failure !== undefined, now);
    if (hasOutputs) return;
    const verdict = failure ? verdictOf(task, failure) : { action: SettleAction.ACK };
    for (const job of task.jobs) this.leases.settle(job, verdict);
  }

  /** Notes that the input of the transaction is settled. */
  transacted(): void {
    this.results.grow();
    for (const job of this.results.take().flatMap((task) => task.jobs)) {
      this.partitions.transacted(job);
      this.leases.forget(job);
    }
  }

  /** Takes an error of the transaction that the member does not wait out. */
  refused(error: unknown): void {
    if (!KeldaError.is(error) || error.retryable || FATAL.includes(error.code)) {
      this.abandonResults({ error });
      return;
    }
    if (this.results.halve() || (isTooLarge(error) && this.results.untrace())) return;
    if (error.reason === "ALREADY_SETTLED") this.transacted();
    else for (const task of this.results.take()) this.#refuse(task, error);
  }

  /** Stops, and drops all outputs, also those that are still to come. */
  abandonResults(failure?: Failure): void {
    this.stop(failure);
    this.results.hasFailed = true;
    for (const { jobs } of this.results.take(Number.POSITIVE_INFINITY)) {
      for (const job of jobs) this.leases.settle(job, RELEASE);
    }
  }

  #refuse(task: Task, error: KeldaError): void {
    const isLost = LOST.includes(error.reason ?? "");
    const { record } = task.jobs[0];
    this.notices.push(isLost ? { type: "refused", error } : { type: "failed", record, error });
    const verdict = isLost ? RELEASE : verdictOf(task, { error });
    for (const job of task.jobs) this.leases.settle(job, verdict);
    if (this.#isLog && !isLost) this.abandonResults({ error });
  }
}

function verdictOf(task: Task, { error }: Failure): Verdict {
  const batchFailed = task.jobs.length > 1;
  const detail = messageOf(error);
  // The rejection of a batch does not say which record is bad.
  if (error instanceof RejectError && !batchFailed) return { action: SettleAction.REJECT, detail };
  const nack = { action: SettleAction.NACK, detail, batchFailed };
  if (error instanceof NackError) {
    return error.delayMs === undefined ? nack : { ...nack, durationMs: BigInt(error.delayMs) };
  }
  // A stop also fails handlers that ignore their signal, such as by closing their database.
  return task.isStopped && !task.isOverdue ? RELEASE : nack;
}
