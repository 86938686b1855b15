import { partitionForKey } from "../batch/partitioner.js";
import { framedSize } from "../batch/writer.js";
import { KeldaError } from "../errors.js";
import type { RecordViolation } from "../gen/kelda/v1/record_pb.js";
import type { NewRecord } from "../record.js";
import { Batch, BatchDelivery } from "./batch.js";
import { Losses } from "./losses.js";

/** A batch that was sent more often is not late for a quota, though its repeats may use one up. */
const RENEWED_SENDS_MAX = 3;
/** A batch waits no longer for the acks of other partitions, which may have no leader. */
const NEIGHBOUR_WAIT_MS = 5;
/** With fewer records in flight, a common batch saves little and costs a sync. */
const BUSY_RECORDS = 16;
/** Records without a key stay so long on a partition: a slow sender moves on with each of them. */
const STAY_MS = 10;
/** Eight batches of a megabyte stay well below the 16 MiB that would hold a connection up. */
const LARGE_BATCHES_MAX = 8;
/** Further ones are sent only while all together are smaller than this. */
const SMALL_BATCHES_BYTES = 1 << 20;
/** The broker recognises the repeats of so many appends to a partition. */
export const RECENT_MAX = 32;
/**
 * For so many acks after invalid records, a partition has one batch in flight. Otherwise each
 * refusal would waste a window.
 */
const CAUTIOUS_ACKS = 32;

export interface OutboxOptions {
  partitionCount: number;
  batchBytes: number;
  batchRecords: number;
  /** Without it, a batch fills until those that were sent before its birth have their acks. */
  lingerMs?: number | undefined;
  deliveryTimeoutMs: number;
  /** Each ack of the oldest batch lets the delivery timeouts begin anew. */
  renewsWithAcks?: boolean;
}

/**
 * The batches without a result, their order and their sequences. It has no I/O and no clock.
 *
 * A batch gets its sequence when it is first sent, and keeps it for all repeats. One that fails for
 * good leaves a hole. Then no new batch is sent until all sent ones have a result, and the session
 * starts over in the next epoch. So no sequence ever stands for two batches.
 *
 * A batch with invalid records is not written, and so neither are those behind it. They wait in the
 * same way, but may use their sequences again.
 */
export class Outbox {
  epoch = 0;
  /** The size of all records without a result, before compression. */
  bytes = 0;
  /** Is called when a batch gets its first caller who waits for a result. */
  onWatch = () => {};
  /** The bytes under way, and those of a batch, that the way to the broker takes. */
  passing = { bytes: Number.POSITIVE_INFINITY, batchBytes: Number.POSITIVE_INFINITY };
  /** When an ack has last renewed the delivery timeouts. */
  progressedAt = Number.NEGATIVE_INFINITY;
  /** Batches without a sequence, oldest first. */
  #queue: Batch[] = [];
  /** By partition, the batch of the queue that still takes records. */
  readonly #open = new Map<number, Batch>();
  /** Batches with a sequence, in the order of their first sending. */
  #sent: Batch[] = [];
  /** By correlation id, those of them that are on the present stream. */
  readonly #inFlight = new Map<bigint, Batch>();
  /** Batches that the broker has certainly not written. They wait until all sent ones have a result. */
  #parked: Batch[] = [];
  readonly #sequences = new Map<number, bigint>();
  #hasHole = false;
  /** A partition has taken sequences back. */
  #isRewound = false;
  #caution = 0;
  #correlationId = 0n;
  #renewedAt = Number.NEGATIVE_INFINITY;
  /** The partition of records without a key. */
  #sticky: number;
  #stickySince: number | undefined;
  /** The batch of the last of them. */
  #stickyBatch: Batch | undefined;

  constructor(
    readonly options: OutboxOptions,
    firstPartition: number,
    readonly losses = new Losses(),
  ) {
    this.#sticky = firstPartition;
  }

  get inFlight(): number {
    return this.#inFlight.size;
  }

  /** By correlation id, the batches whose acks the stream owes. */
  get flying(): ReadonlyMap<bigint, Batch> {
    return this.#inFlight;
  }

  /** The number of records without a result. */
  get records(): number {
    return this.batches().reduce((sum, batch) => sum + batch.writer.count, 0);
  }

  batches(): Batch[] {
    return [...this.#sent, ...this.#parked, ...this.#queue];
  }

  /** Adds a record whose encoded size is `size`. */
  add(record: NewRecord, size: number, wanted: number | undefined, now: number): BatchDelivery {
    const { partitionCount, batchRecords } = this.options;
    const batchBytes = Math.min(this.options.batchBytes, this.passing.batchBytes);
    const { key } = record;
    const fixed = wanted ?? (key === undefined ? undefined : partitionForKey(key, partitionCount));
    if (fixed === undefined) this.#endLongStay(now);
    const last = this.#open.get(fixed ?? this.#sticky);
    const isFull =
      last &&
      (last.writer.size + framedSize(size) > batchBytes || last.writer.count >= batchRecords);
    if (isFull) this.#seal(last);
    if (isFull && last.partition === this.#sticky) this.#moveOn(now);
    const partition = fixed ?? this.#sticky;
    let batch = this.#open.get(partition);
    // The sticky partition has moved, perhaps to another full batch.
    if (batch && isFull) return this.add(record, size, wanted, now);
    if (!batch) {
      // The batch after a full one is likely to fill too, so its buffer need not grow in steps.
      batch = new Batch(partition, now, isFull ? last.writer.size : 0, this.onWatch);
      batch.isSticky = fixed === undefined && partitionCount > 1;
      this.#open.set(partition, batch);
      this.#queue.push(batch);
    }
    if (fixed === undefined) this.#stickyBatch = batch;
    batch.writer.add(record, size);
    this.bytes += framedSize(size);
    return new BatchDelivery(batch, batch.writer.count - 1);
  }

  /** Ends the linger of all batches. */
  sealAll(): void {
    for (const batch of this.#open.values()) this.#seal(batch);
  }

  /** Returns the next batch for the stream with its correlation id: repeats first, in order. */
  next(window: number, now: number): [bigint, Batch] | undefined {
    if (this.#inFlight.size >= window) return undefined;
    if (sizeOf(this.#inFlight.values()) >= this.passing.bytes) return undefined;
    const batch = this.#sent[this.#inFlight.size] ?? this.#admit(now);
    if (!batch) return undefined;
    batch.sends++;
    this.#inFlight.set(++this.#correlationId, batch);
    return [this.#correlationId, batch];
  }

  /** Takes a positive ack. */
  acknowledge(correlationId: bigint, baseOffset: bigint, now = 0): void {
    // The acks of other partitions must not keep a batch waiting for ever.
    const isOldest = this.#inFlight.get(correlationId) === this.#sent[0];
    const batch = this.#take(correlationId);
    if (batch && isOldest && this.options.renewsWithAcks) this.progressedAt = now;
    if (batch) this.#settle(batch, baseOffset);
    this.#caution = Math.max(this.#caution - 1, 0);
    this.#mend();
  }

  /** Takes a negative ack. Returns whether all batches must be repeated on a new stream. */
  refuse(correlationId: bigint, error: KeldaError, violations: RecordViolation[] = []): boolean {
    const batch = this.#inFlight.get(correlationId);
    if (!batch) return false;
    const isOutOfOrder = error.reason === "SEQUENCE_OUT_OF_ORDER";
    const isBehindInvalid = batch.sequence > (this.#sequences.get(batch.partition) ?? 0n);
    if (isOutOfOrder ? isBehindInvalid : violations.length > 0 && batch.removeInvalid(violations)) {
      if (!isBehindInvalid) this.#sequences.set(batch.partition, batch.sequence);
      this.#take(correlationId);
      this.#recall(batch);
      return false;
    }
    const hasPredecessor = this.#sent.find((it) => it.partition === batch.partition) !== batch;
    if (error.retryable || (isOutOfOrder && hasPredecessor)) return true;
    this.#take(correlationId);
    this.#hasHole = true;
    if (!isOutOfOrder) this.#settle(batch, batch.sends > 1 ? inDoubt(error) : error);
    else if (batch.sends === 1) this.#parked.push(batch);
    // An earlier copy may still be on its way, and so a repeat in a new epoch could double it.
    else this.#settle(batch, abandoned(error));
    this.#mend();
    return false;
  }

  /** Takes an ack that refuses the whole producer: that attempt has not written its batch. */
  discount(correlationId: bigint): void {
    const batch = this.#inFlight.get(correlationId);
    if (batch) batch.sends--;
  }

  /** The stream is gone: the batches on it must be sent again. */
  restart(): void {
    this.#inFlight.clear();
  }

  /** The topic has changed. If another one has its name now, it may have fewer partitions. */
  adapt(options: Partial<OutboxOptions>): void {
    Object.assign(this.options, options);
    this.#sticky %= this.options.partitionCount;
  }

  /** Fails all batches, and starts over in the next epoch. */
  failAll(error: KeldaError): void {
    this.#hasHole = true;
    this.expire(Number.POSITIVE_INFINITY, () => error);
    this.#mend();
  }

  /** A quota slows the producer: the delivery timeouts begin anew. */
  renew(now: number): void {
    this.#renewedAt = now;
  }

  /** Fails the batches whose timeout ends by `now`. Returns whether the stream must be given up. */
  expire(now: number, error: () => KeldaError): boolean {
    if (this.bytes === 0 || this.#firstExpiry() > now) return false;
    const late = new Set(this.batches().filter((batch) => this.#expiresAt(batch) <= now));
    const wasSent = this.#sent.some((batch) => late.has(batch));
    const doubtful = new Set(this.#sent.filter((batch) => batch.sends > 0));
    this.#sent = this.#sent.filter((batch) => !late.has(batch));
    this.#parked = this.#parked.filter((batch) => !late.has(batch));
    this.#queue = this.#queue.filter((batch) => !late.has(batch));
    const outcome = error();
    for (const batch of late) {
      this.#seal(batch);
      this.#settle(batch, doubtful.has(batch) ? inDoubt(outcome) : outcome);
    }
    if (wasSent) {
      this.#hasHole = true;
      this.restart();
    }
    this.#mend();
    return wasSent;
  }

  /** Returns when a linger or a timeout ends. A linger counts only if `window` has room. */
  wakeAt(window: number): number {
    const first = this.#inFlight.size < window && this.#hasRoom() ? this.#firstDue() : undefined;
    return Math.min(this.#firstExpiry(), first ? this.#dueAt(first) : Number.POSITIVE_INFINITY);
  }

  /** Takes back a batch that had invalid records, or is behind one. */
  #recall(batch: Batch): void {
    this.#isRewound = true;
    this.#caution = CAUTIOUS_ACKS;
    // A copy on an earlier stream may still arrive, and must not meet its sequence again.
    this.#hasHole ||= batch.sends > 1;
    if (batch.count > 0) this.#parked.push(batch);
    else this.#settle(batch, 0n);
    this.#mend();
  }

  #endLongStay(now: number): void {
    this.#stickySince ??= now;
    const isSealed = this.#stickyBatch && !this.#isOpen(this.#stickyBatch);
    if (isSealed && now >= this.#stickySince + STAY_MS) this.#moveOn(now);
  }

  #moveOn(now: number): void {
    this.#sticky = (this.#sticky + 1) % this.options.partitionCount;
    this.#stickySince = now;
  }

  #isOpen(batch: Batch): boolean {
    return this.#open.get(batch.partition) === batch;
  }

  /** Acks come in any order, so their count does not say whether the broker would forget it. */
  #staysRecent({ partition, sequence }: Batch): boolean {
    return (this.#sequences.get(partition) ?? 0n) - sequence < RECENT_MAX;
  }

  #hasRoom(): boolean {
    if (this.#isRewound || !this.#sent.every((it) => this.#staysRecent(it))) return false;
    const bytes = sizeOf(this.#sent);
    if (this.#hasHole || bytes >= this.passing.bytes) return false;
    return this.#sent.length < LARGE_BATCHES_MAX || bytes < SMALL_BATCHES_BYTES;
  }

  /** The oldest batch that waits for no ack of its partition. No later open one is due before it. */
  #firstDue(): Batch | undefined {
    return this.#queue.find((it) => this.#dueAt(it) < Number.POSITIVE_INFINITY);
  }

  #dueAt(batch: Batch): number {
    const { bornAt, partition, isSticky } = batch;
    const { lingerMs } = this.options;
    if (this.#caution > 0 && this.#sent.some((it) => it.partition === partition)) {
      return Number.POSITIVE_INFINITY;
    }
    if (!this.#isOpen(batch)) return bornAt;
    if (lingerMs !== undefined) return bornAt + lingerMs;
    if (!this.#isBusy() || (this.#sent[0]?.firstSentAt ?? bornAt) >= bornAt) return bornAt;
    const isBehind = this.#sent.some((it) => it.partition === partition && it.firstSentAt < bornAt);
    return isBehind && !isSticky ? Number.POSITIVE_INFINITY : bornAt + NEIGHBOUR_WAIT_MS;
  }

  #isBusy(): boolean {
    const oldest = this.#sent.slice(0, BUSY_RECORDS);
    return oldest.reduce((sum, batch) => sum + batch.writer.count, 0) >= BUSY_RECORDS;
  }

  /** A batch goes on filling while the window is full, however long it has lingered. */
  #admit(now: number): Batch | undefined {
    let batch = this.#hasRoom() ? this.#firstDue() : undefined;
    if (batch && this.#dueAt(batch) > now) {
      const hasSealed = this.#queue.length > this.#open.size;
      batch = hasSealed
        ? this.#queue.find((it) => !this.#isOpen(it) && this.#dueAt(it) <= now)
        : undefined;
    }
    if (!batch) return undefined;
    this.#queue.splice(this.#queue.indexOf(batch), 1);
    this.#seal(batch);
    batch.sequence = this.#sequences.get(batch.partition) ?? 0n;
    this.#sequences.set(batch.partition, batch.sequence + 1n);
    batch.firstSentAt = now;
    this.#sent.push(batch);
    return batch;
  }

  #seal(batch: Batch): void {
    if (this.#isOpen(batch)) this.#open.delete(batch.partition);
  }

  #take(correlationId: bigint): Batch | undefined {
    const batch = this.#inFlight.get(correlationId);
    this.#inFlight.delete(correlationId);
    this.#sent = this.#sent.filter((other) => other !== batch);
    return batch;
  }

  #settle(batch: Batch, outcome: bigint | KeldaError): void {
    this.bytes -= batch.writer.size;
    batch.settle(outcome, this.losses);
  }

  #mend(): void {
    if (!(this.#hasHole || this.#isRewound) || this.#sent.length > 0) return;
    if (this.#hasHole) {
      this.epoch++;
      this.#sequences.clear();
    }
    this.#hasHole = false;
    this.#isRewound = false;
    // Acks come in any order, and batches may be born at the same time.
    this.#parked.sort((a, b) => Number(a.sequence - b.sequence));
    for (const batch of this.#parked) batch.sends = 0;
    this.#queue = [...this.#parked, ...this.#queue].sort((a, b) => a.bornAt - b.bornAt);
    this.#parked = [];
  }

  /** The queue may be long, and only its oldest batch matters. */
  #firstExpiry(): number {
    const batches = [...this.#sent, ...this.#parked, ...this.#queue.slice(0, 1)];
    return Math.min(...batches.map((batch) => this.#expiresAt(batch)));
  }

  #expiresAt({ bornAt, sends }: Batch): number {
    const since = sends > RENEWED_SENDS_MAX ? bornAt : Math.max(bornAt, this.#renewedAt);
    return Math.max(since, this.progressedAt) + this.options.deliveryTimeoutMs;
  }
}

function sizeOf(batches: Iterable<Batch>): number {
  let bytes = 0;
  for (const batch of batches) bytes += batch.writer.size;
  return bytes;
}

function abandoned(cause: KeldaError): KeldaError {
  const message = "an earlier batch of the partition has failed; this one may have been written";
  return new KeldaError("ABORTED", message, { cause });
}

/** A refusal says nothing of an attempt that it does not answer. */
function inDoubt(error: KeldaError): KeldaError {
  const { code, message, reason, retryable } = error;
  const isRefusal = reason !== undefined || ["PERMISSION_DENIED", "UNAUTHENTICATED"].includes(code);
  if (retryable || !isRefusal) return error;
  const details = { reason, retryable, metadata: { ...error.metadata, outcome: "unknown" } };
  return new KeldaError(code, `${message}; the record may have been written`, details);
}
