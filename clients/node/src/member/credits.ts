import type { Credit } from "../gen/kelda/v1/group_pb.js";
import { Window } from "../net/window.js";
import type { Dispatcher } from "./dispatcher.js";

type Grant = Pick<Credit, "records" | "bytes">;

/** The credit of one stream. Together with the backlog, it stays within the window. */
export class Credits {
  /** Granted and not spent; negative if overdrawn. */
  #records = 0;
  #bytes = 0;
  /** Leases run out, and confirms wait, behind the records that a slow link has not carried yet. */
  readonly #link = new Window();

  constructor(private readonly bufferBytes: number) {}

  spend(used: Credit | undefined, now: number): void {
    const bytes = Number(used?.bytes ?? 0);
    this.#records -= Number(used?.records ?? 0);
    this.#bytes -= bytes;
    this.#link.note(bytes, now);
  }

  grant({ records, bytes }: Grant): void {
    this.#records += Number(records);
    this.#bytes += Number(bytes);
  }

  /** Returns credit for the free room, if that is worth a message. */
  due(work: Dispatcher): Grant | undefined {
    const { backlog } = work;
    const prefetchRecords = work.prefetch.records;
    const freeRecords = work.freeRecords + prefetchRecords - backlog.waiting;
    const linkBytes = this.#link.bytes;
    const freeBytes = Math.min(this.bufferBytes - backlog.bytes, linkBytes);
    if (freeRecords <= 0 || freeBytes <= 0) return undefined;
    const records = Math.max(freeRecords - this.#records, 0);
    const bytes = Math.max(freeBytes - this.#bytes, 0);
    const isStarved = backlog.waiting === 0 && Math.min(this.#records, this.#bytes) <= 0;
    // Large steps let the broker read many records at once.
    const isSmall =
      records <= prefetchRecords / 2 && bytes <= Math.min(this.bufferBytes, linkBytes) / 2;
    if (isSmall && !isStarved) return undefined;
    return { records: BigInt(records), bytes: BigInt(bytes) };
  }
}
