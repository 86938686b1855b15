import { create } from "@bufbuild/protobuf";
import {
  OffsetRangeSchema,
  SettleAction,
  type Settlement,
  SettlementSchema,
} from "../gen/kelda/v1/group_pb.js";
import type { Backlog } from "./backlog.js";
import type { Job } from "./job.js";
import { ENTRIES_MAX } from "./partitions.js";

/** A lease is extended after a third of its time; the rest is for a slow broker or a new stream. */
const EXTENSIONS_PER_LEASE = 3;
/** The broker keeps no more of a detail. */
const DETAIL_BYTES_MAX = 256;
/** With {@link ENTRIES_MAX} settlements, a message stays below the broker's 20,000 items. */
const RANGES_MAX = 10;

export type Verdict = Pick<Settlement, "action" | "durationMs" | "batchFailed"> & {
  detail?: string;
};

export const RELEASE: Verdict = { action: SettleAction.RELEASE };

interface Lease {
  id: bigint;
  topic: string;
  partition: number;
  /** The records that wait or run, at least one, in ascending order. */
  offsets: Set<bigint>;
  /** Those of them that have reached the extension limit. */
  abandoned?: Set<bigint>;
  /** From then on, another member may have the records. */
  endsAt: number;
  extendAt: number;
  /** When the extension was asked for that has no answer yet. */
  askedAt: number | undefined;
}

/** Queues: the leases that a member holds, and the settlements that wait to be sent. */
export class Leases {
  /** The length of an extension. */
  leaseMs = 0;
  readonly #held = new Map<bigint, Lease>();
  readonly #settlements: Settlement[] = [];

  constructor(private readonly backlog: Backlog) {}

  get hasSettlements(): boolean {
    return this.#settlements.length > 0;
  }

  get hasOnlyAcks(): boolean {
    return this.#settlements.every((it) => it.action === SettleAction.ACK);
  }

  /** Notes the lease of a record. Tells whether the member did not hold the record already. */
  admit({ leaseId: id, record }: Job, leftMs: number, now: number): boolean {
    const lease = this.#held.get(id) ?? {
      id,
      topic: record.topic,
      partition: record.partition,
      offsets: new Set(),
      endsAt: now + leftMs,
      extendAt: now + leftMs / EXTENSIONS_PER_LEASE,
      askedAt: undefined,
    };
    if (lease.offsets.has(record.offset)) return false;
    lease.offsets.add(record.offset);
    this.#held.set(id, lease);
    return true;
  }

  /** Releases the waiting records whose lease may have ended, or needs an extension, or all. */
  release(now: number, which: "ended" | "due" | "all"): void {
    const isOver = (lease: Lease | undefined) =>
      lease !== undefined &&
      (which === "all" || lease.endsAt <= now || (which === "due" && lease.extendAt <= now));
    if (this.backlog.waiting === 0 || ![...this.#held.values()].some(isOver)) return;
    for (const job of this.backlog.remove((job) => isOver(this.#held.get(job.leaseId)))) {
      this.settle(job, RELEASE);
    }
  }

  hasEnded({ leaseId }: Job, now: number): boolean {
    return now >= (this.#held.get(leaseId)?.endsAt ?? Number.POSITIVE_INFINITY);
  }

  /** Lets the lease of a record run out. Until then, its verdict still counts. */
  abandon({ leaseId, offset }: Job): void {
    const lease = this.#held.get(leaseId);
    if (lease) lease.abandoned = (lease.abandoned ?? new Set<bigint>()).add(offset);
  }

  /** Asks for the extensions that are due. */
  extend(now: number): void {
    for (const lease of this.#held.values()) {
      if (lease.askedAt !== undefined || lease.extendAt > now) continue;
      lease.askedAt = now;
      const verdict = { action: SettleAction.EXTEND, durationMs: BigInt(this.leaseMs) };
      for (const offset of lease.offsets) {
        if (!lease.abandoned?.has(offset)) this.#push(lease, offset, verdict);
      }
    }
  }

  /** Returns when the next extension is due. */
  wakeAt(): number {
    let at = Number.POSITIVE_INFINITY;
    for (const lease of this.#held.values()) {
      if (lease.askedAt === undefined) at = Math.min(at, lease.extendAt);
    }
    return at;
  }

  settle(job: Job, verdict: Verdict): void {
    const lease = this.forget(job);
    if (lease) this.#push(lease, job.offset, verdict);
  }

  /** Extends a record no more. Returns the lease that held it. */
  forget({ leaseId, offset }: Job): Lease | undefined {
    const lease = this.#held.get(leaseId);
    // It is gone if the session was lost.
    if (!lease?.offsets.delete(offset)) return undefined;
    if (lease.offsets.size === 0) this.#held.delete(leaseId);
    return lease;
  }

  /** Returns the settlements for one message. */
  takeSettlements(): Settlement[] {
    return this.#settlements.splice(0, ENTRIES_MAX);
  }

  /** Takes the broker's answer to a settlement. */
  confirm(settlement: Settlement, isRefused: boolean, now: number): void {
    const lease = this.#held.get(settlement.leaseId);
    if (!lease || settlement.action !== SettleAction.EXTEND) return;
    const { askedAt } = lease;
    // A late answer proves nothing: the broker does not refuse records that another has settled.
    const isSure = !isRefused && now < lease.endsAt;
    if (!isSure) lease.endsAt = now;
    if (askedAt === undefined) return;
    const lengthMs = Number(settlement.durationMs);
    if (isSure) lease.endsAt = askedAt + lengthMs;
    // Also after a refusal, which may concern only some of the records.
    lease.extendAt = askedAt + lengthMs / EXTENSIONS_PER_LEASE;
    lease.askedAt = undefined;
  }

  /** Only the last settlement grows: an extension after the nack of its record would be refused. */
  #push(lease: Lease, offset: bigint, verdict: Verdict): void {
    const { action, durationMs, batchFailed } = verdict;
    const detail = verdict.detail ? shorten(verdict.detail) : "";
    const { id: leaseId, topic, partition } = lease;
    const last = this.#settlements.at(-1);
    const isAlike =
      last?.leaseId === leaseId &&
      last.action === action &&
      last.detail === detail &&
      last.durationMs === durationMs &&
      last.batchFailed === batchFailed;
    const lastRange = isAlike ? last.ranges.at(-1) : undefined;
    if (lastRange?.endOffset === offset) {
      lastRange.endOffset++;
      return;
    }
    const range = create(OffsetRangeSchema, { startOffset: offset, endOffset: offset + 1n });
    if (isAlike && lastRange && lastRange.endOffset < offset && last.ranges.length < RANGES_MAX) {
      last.ranges.push(range);
      return;
    }
    const fields = { topic, partition, leaseId, ...verdict, detail, ranges: [range] };
    this.#settlements.push(create(SettlementSchema, fields));
  }
}

function shorten(detail: string): string {
  const { read } = new TextEncoder().encodeInto(detail, new Uint8Array(DETAIL_BYTES_MAX));
  return detail.slice(0, read);
}
