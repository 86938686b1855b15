import { create } from "@bufbuild/protobuf";
import { type GroupGap, type GroupOffset, GroupOffsetSchema } from "../gen/kelda/v1/group_pb.js";
import type { AssignedPartition } from "../gen/kelda/v1/subscribe_pb.js";
import type { Backlog } from "./backlog.js";
import type { Handovers, Tenure } from "./handovers.js";
import { type Job, placeOf } from "./job.js";
import type { Results } from "./results.js";
import type { Task } from "./task.js";

/** So many entries keep a message below the broker's limit, even with the longest names. */
export const ENTRIES_MAX = 1000;

interface Owned extends Tenure {
  /** The offset after the records that wait, or that handlers have had. */
  received: bigint;
  /** The offset after the records that handlers have had. */
  started: bigint;
  /** The offset after the records that are processed or deleted. */
  done: bigint;
  /** The offset after the records that transactions have committed. */
  transacted: bigint;
  /** The highest offset whose commit the broker has stored, or refused for good. */
  confirmed: bigint;
  /** The newest gap, from the `received` of its time on. */
  gap?: { from: bigint; to: bigint };
}

/** LOG mode: the partitions that a member owns, their commits, and giving them up. */
export class Partitions {
  #owned = new Map<string, Owned>();
  readonly #uncommitted = new Set<Owned>();
  /** The broker could not check their last commit. */
  readonly #unchecked = new Set<Owned>();
  readonly #revoking = new Set<Owned>();
  readonly #running = new Map<Task, Owned>();

  constructor(
    private readonly backlog: Backlog,
    private readonly handovers: Handovers,
  ) {}

  get hasCommits(): boolean {
    return this.#uncommitted.size > 0;
  }

  get hasUnchecked(): boolean {
    return this.#unchecked.size > 0;
  }

  /** A new stream repeats the assignment, the revokes, and the records after the commits. */
  rewind(): void {
    this.backlog.remove((job) => this.#owned.has(job.place));
    this.#revoking.clear();
    for (const owned of this.#owned.values()) owned.received = owned.started;
  }

  /** The handlers of lost partitions have until `limitAt`. */
  assign(partitions: AssignedPartition[], limitAt: number): void {
    const lost = this.#owned;
    this.#owned = new Map();
    for (const assigned of partitions) {
      const place = placeOf(assigned);
      const old = lost.get(place);
      const isKept =
        old?.assigned.epoch === assigned.epoch && old.assigned.topicId === assigned.topicId;
      if (isKept) lost.delete(place);
      const offsets = { received: 0n, started: 0n, done: 0n, transacted: 0n, confirmed: 0n };
      const owned = isKept ? old : { assigned, ...offsets, isRunning: false, isLost: false };
      this.#owned.set(place, owned);
      if (!isKept) this.handovers.arrive(owned);
    }
    this.backlog.remove((job) => lost.has(job.place));
    for (const owned of lost.values()) {
      for (const set of [this.#uncommitted, this.#unchecked, this.#revoking]) set.delete(owned);
      owned.isLost = true;
      this.handovers.depart(owned);
    }
    this.#stopHandlers(limitAt);
  }

  revoke(partitions: AssignedPartition[], limitAt: number): void {
    const places = new Set<string>();
    for (const revoked of partitions) {
      const owned = this.#inEpoch(placeOf(revoked), revoked.epoch);
      if (!owned) continue;
      this.#revoking.add(owned);
      this.handovers.depart(owned);
      places.add(placeOf(revoked));
    }
    this.backlog.remove((job) => places.has(job.place));
    this.#stopHandlers(limitAt);
  }

  /** Tells whether a record is this member's, and is new in this epoch. */
  admit(job: Job): boolean {
    const owned = this.#inEpoch(job.place, job.epoch);
    if (!owned || job.offset < owned.received) return false;
    owned.received = job.offset + 1n;
    // A revoke may have been called off while the member had no stream.
    this.handovers.arrive(owned);
    return true;
  }

  /**
   * Commits past deleted records, or every later owner would be told of them again. That waits for
   * the records before them.
   */
  skip(gap: GroupGap): void {
    const owned = this.#owned.get(placeOf(gap));
    if (!owned) return;
    owned.gap = { from: owned.received, to: gap.toOffset };
    this.#passGap(owned);
  }

  /** Notes that a transaction has committed a record. */
  transacted({ place, epoch, offset }: Job): void {
    const owned = this.#inEpoch(place, epoch);
    if (!owned) return;
    owned.transacted = offset + 1n;
    this.#passGap(owned);
  }

  /** Takes the broker's answer to the commit of an offset. */
  confirm(offset: GroupOffset, isUnchecked: boolean): void {
    const owned = this.#inEpoch(placeOf(offset), offset.epoch);
    if (!owned) return;
    if (!isUnchecked) owned.confirmed = offset.offset;
    if (isUnchecked && offset.offset > owned.confirmed) this.#unchecked.add(owned);
    else this.#unchecked.delete(owned);
  }

  repeatUnchecked(): void {
    for (const owned of this.#unchecked) this.#uncommitted.add(owned);
    this.#unchecked.clear();
  }

  /** Whether no callback holds the job up. */
  isReady(job: Job): boolean {
    const owned = this.#owned.get(job.place);
    return !owned || !this.handovers.isPending(owned);
  }

  start(task: Task): void {
    const last = task.jobs.at(-1) ?? task.jobs[0];
    const owned = this.#owned.get(last.place);
    if (!owned) return;
    owned.started = last.offset + 1n;
    owned.isRunning = true;
    this.#running.set(task, owned);
  }

  finish(task: Task, isDone: boolean): void {
    const owned = this.#running.get(task);
    this.#running.delete(task);
    if (!owned) return;
    owned.isRunning = false;
    if (owned.isLost || (isDone && task.outputs)) return;
    if (isDone) this.#commit(owned, owned.started);
    else this.#takeBack(owned, task);
  }

  /** Returns the offsets for one message. */
  takeCommits(): GroupOffset[] {
    return take(this.#uncommitted, () => true).map(({ assigned, done }) => {
      const { topic, partition, epoch } = assigned;
      return create(GroupOffsetSchema, { topic, partition, epoch, offset: done });
    });
  }

  /** Gives up the revoked partitions whose last job is confirmed. The broker limits that wait. */
  takeRevoked(results: Results): AssignedPartition[] {
    const idle = take(
      this.#revoking,
      (it) =>
        !it.isRunning &&
        it.confirmed === it.done &&
        !this.handovers.isPending(it) &&
        !results.holds(placeOf(it.assigned)),
    );
    return idle.map(({ assigned }) => ({ ...assigned, metadata: "" }));
  }

  /** If the partition stays after all, no later commit may pass the records of a stopped handler. */
  #takeBack(owned: Owned, { jobs }: Task): void {
    const { offset, place } = jobs[0];
    owned.started = offset;
    if (this.#revoking.has(owned)) return;
    const later = this.backlog.remove((job) => job.place === place);
    for (const job of [...jobs, ...later]) this.backlog.push(job);
    this.handovers.arrive(owned);
  }

  #stopHandlers(limitAt: number): void {
    for (const [task, owned] of this.#running) {
      if (!owned.isLost && !this.#revoking.has(owned)) continue;
      task.stop(owned.isLost ? "the partition is lost" : "the partition is revoked");
      task.limitAt = Math.min(task.limitAt, limitAt);
    }
  }

  #inEpoch(place: string, epoch: bigint | undefined): Owned | undefined {
    const owned = this.#owned.get(place);
    return owned?.assigned.epoch === epoch ? owned : undefined;
  }

  #passGap(owned: Owned): void {
    const { gap, done, transacted } = owned;
    this.#commit(owned, done);
    if (gap && gap.from <= transacted && transacted < gap.to) this.#commit(owned, transacted);
  }

  #commit(owned: Owned, offset: bigint): void {
    const { gap } = owned;
    const done = gap && gap.from <= offset && offset < gap.to ? gap.to : offset;
    if (done <= owned.done) return;
    owned.done = done;
    this.#uncommitted.add(owned);
  }
}

function take(set: Set<Owned>, isWanted: (owned: Owned) => boolean): Owned[] {
  const taken = [...set].filter(isWanted).slice(0, ENTRIES_MAX);
  for (const owned of taken) set.delete(owned);
  return taken;
}
