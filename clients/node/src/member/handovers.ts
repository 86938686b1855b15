import type { AssignedPartition } from "../gen/kelda/v1/subscribe_pb.js";
import { placeOf } from "./job.js";
import type { MemberOptions } from "./options.js";

/** A partition in one epoch. */
export interface Tenure {
  assigned: AssignedPartition;
  isRunning: boolean;
  isLost: boolean;
}

/** The calls of `onAssign` and `onRevoke`: one at a time, and in pairs around all handlers. */
export class Handovers {
  readonly #arriving = new Set<Tenure>();
  readonly #held = new Set<Tenure>();
  readonly #departing = new Set<Tenure>();
  #calling = new Set<Tenure>();
  #takesArrivals: boolean;

  constructor(private readonly callbacks: Pick<MemberOptions, "onAssign" | "onRevoke">) {
    this.#takesArrivals = Boolean(callbacks.onAssign ?? callbacks.onRevoke);
  }

  get isIdle(): boolean {
    return this.#arriving.size + this.#departing.size + this.#calling.size === 0;
  }

  /** Whether a call for the partition runs, or is still to come. */
  isPending(tenure: Tenure): boolean {
    return this.#arriving.has(tenure) || this.#departing.has(tenure) || this.#calling.has(tenure);
  }

  arrive(tenure: Tenure): void {
    if (this.#takesArrivals && !this.#held.has(tenure)) this.#arriving.add(tenure);
  }

  depart(tenure: Tenure): void {
    this.#arriving.delete(tenure);
    if (this.#held.delete(tenure)) this.#departing.add(tenure);
  }

  stop(): void {
    this.#takesArrivals = false;
    for (const tenure of [...this.#arriving, ...this.#held]) this.depart(tenure);
  }

  /** Returns the next call to make. {@link Handovers.finish} must follow it. */
  start(): (() => unknown) | undefined {
    if (this.isIdle || this.#calling.size > 0) return undefined;
    const { onAssign, onRevoke } = this.callbacks;
    const idle = [...this.#departing].filter((it) => !it.isRunning);
    if (idle[0]) {
      const lost = idle[0].isLost;
      const partitions = this.#take(
        this.#departing,
        idle.filter((it) => it.isLost === lost),
      );
      return () => onRevoke?.(partitions, { lost });
    }
    const occupied = new Set(Array.from(this.#departing, (it) => placeOf(it.assigned)));
    const free = [...this.#arriving].filter((it) => !occupied.has(placeOf(it.assigned)));
    if (free.length === 0) return undefined;
    for (const tenure of free) this.#held.add(tenure);
    const partitions = this.#take(this.#arriving, free);
    return () => onAssign?.(partitions);
  }

  finish(): void {
    this.#calling.clear();
  }

  #take(source: Set<Tenure>, tenures: Tenure[]) {
    for (const tenure of tenures) source.delete(tenure);
    this.#calling = new Set(tenures);
    return tenures.map(({ assigned: { topic, partition, epoch } }) => ({
      topic,
      partition,
      epoch,
    }));
  }
}
