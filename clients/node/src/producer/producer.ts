import { randomInt, randomUUID } from "node:crypto";
import { framedSize, recordSize } from "../batch/writer.js";
import { CALL_RULES, checked, SIGNAL, unsetIn } from "../check/options.js";
import { checkedRecord, FIELDS } from "../check/record.js";
import { invalid, KeldaError, keyRequired } from "../errors.js";
import type { Limits } from "../gen/kelda/v1/limits_pb.js";
import type { Log } from "../log.js";
import type { CallOptions, Channel } from "../net/channel.js";
import { Scope, TIMER_MS_MAX } from "../net/scope.js";
import { Wait } from "../net/wait.js";
import type { NewRecord, RecordPosition } from "../record.js";
import { type Traced, Tracing } from "../tracing.js";
import type { Delivery } from "./batch.js";
import { guardAtExit } from "./exit.js";
import { Horizon } from "./horizon.js";
import { type Hello, type Link, openLink, type TopicShape } from "./link.js";
import { Losses } from "./losses.js";
import { type ProducerSettings, SEND_RULES, type SendOptions } from "./options.js";
import { Outbox } from "./outbox.js";
import { Sender } from "./sender.js";

/** A record that waits for room, for the horizon, or for the attempt after a refusal. */
interface Waiter {
  scope: Scope;
  /** Returns false if it must wait on. */
  admit(): boolean;
}

/**
 * Writes to one topic. The records of a partition are written in the order of the calls, and no
 * retry writes one twice.
 *
 * It lives until it is closed. When the broker refuses it, as for a removed grant or a deleted topic,
 * the records that it holds fail, and each later send tries again, also with a new topic of that name.
 *
 * A program that ends without a close still sends its records. If some are not stored, such as after
 * `process.exit()`, the producer counts them on stderr and turns exit code 0 into 1.
 */
export class Producer implements AsyncDisposable {
  /** The topic. */
  readonly topic: string;
  /** Only a close ends it, so that the client's close also tells what a failed producer has lost. */
  readonly #lifetime: Scope;
  readonly #scope: Scope;
  readonly #outbox: Outbox;
  readonly #sender: Sender;
  readonly #horizon: Horizon;
  #limits: Limits;
  readonly #bufferBytes: number;
  readonly #tracing: Tracing;
  readonly #waiters = new Set<Waiter>();
  /** Settles when all records that wait now are taken or refused. */
  #admitted: Promise<unknown> = Promise.resolve();
  #closing: Promise<void> | undefined;

  private constructor(
    channel: Channel,
    lifetime: Scope,
    hello: Hello,
    link: Link,
    options: ProducerSettings,
    log: Log,
    tracing: Tracing,
  ) {
    const { limits, partitionCount, topicId } = link;
    this.topic = hello.topic ?? "";
    this.#lifetime = lifetime;
    this.#scope = new Scope(lifetime);
    this.#limits = limits;
    this.#bufferBytes = options.bufferBytes;
    this.#tracing = tracing;
    this.#horizon = new Horizon(channel, this.topic, () => this.#sender.wake());
    const losses = new Losses(({ count, error }) =>
      log.write("error", "failed", `${count} records have failed: ${error.message}`),
    );
    this.#outbox = new Outbox(
      { ...options, ...bounds(link, options) },
      randomInt(partitionCount),
      losses,
    );
    const unstored = () => this.#waiters.size + this.#outbox.records + losses.count;
    lifetime.onAbort(guardAtExit({ topic: this.topic, unstored, hurry: () => void this.#drain() }));
    if (options.keepProcessAlive) {
      const timer = setInterval(() => {}, TIMER_MS_MAX);
      this.#scope.onAbort(() => clearInterval(timer));
    }
    lifetime.onAbort(() => log.flush());
    const parts = {
      channel,
      scope: this.#scope,
      outbox: this.#outbox,
      hello: { ...hello, topicId },
      compression: options.compression,
      log,
      onRoom: () => this.#admitWaiters(),
      onShape: (next: TopicShape) => {
        this.#limits = next.limits;
        this.#outbox.adapt(bounds(next, options));
        this.#horizon.forget();
      },
      onRefusal: (error: KeldaError) => {
        for (const waiter of this.#waiters) waiter.scope.abort(error);
      },
    };
    this.#sender = new Sender(parts, link);
  }

  /** @internal Aborting `scope` stops the producer. */
  static async open(
    channel: Channel,
    scope: Scope,
    topic: string,
    settings: ProducerSettings,
    log: Log,
  ) {
    const tracing = await Tracing.load();
    const hello = { topic, sessionId: randomUUID(), withoutSequences: true, withUpdates: true };
    const wait = new Wait(log);
    const link = await channel.persist((call) => openLink(call, hello), {
      scope,
      timeoutMs: settings.timeoutMs,
      onFailure: (error) => wait.note(error),
    });
    wait.end();
    return new Producer(channel, scope, hello, link, settings, log, tracing);
  }

  /**
   * Writes a record, and waits until it is fsynced on a majority of its replicas. Concurrent calls
   * share batches. For many records in a loop, use {@link Producer.enqueue}.
   *
   * @throws KeldaError as {@link Producer.enqueue} and {@link Delivery.result} do.
   */
  async send(record: NewRecord, options?: SendOptions): Promise<RecordPosition> {
    return (await this.enqueue(record, options)).result();
  }

  /**
   * Copies a record into the buffer. It waits only for room there, which is the back-pressure. Do
   * not change the record before that.
   *
   * @throws KeldaError INVALID_ARGUMENT if the record is too large or malformed, or the partition
   * does not exist; FAILED_PRECONDITION after a close; the broker's refusal of the producer.
   */
  async enqueue(record: NewRecord, options?: SendOptions): Promise<Delivery> {
    const timed = checkedRecord(record, options);
    const { partition, signal } =
      options === undefined
        ? {}
        : checked("the options of a send", options, SEND_RULES, () => unsetIn(record, FIELDS));
    if (this.#closing) throw new KeldaError("FAILED_PRECONDITION", "the producer is closed");
    this.#scope.throwIfAborted();
    signal?.throwIfAborted();
    const traced = this.#tracing.send(this.topic, timed, this.#limits.recordHeadersMax);
    try {
      // A trace must not cost the record its delivery.
      if (traced.record !== timed && !this.#fits(recordSize(traced.record))) traced.record = timed;
      const delivery = this.#take(traced, partition, this.#waiters.size === 0);
      return delivery ?? (await this.#wait(signal, () => this.#take(traced, partition, true)));
    } catch (error) {
      traced.endSpan?.(error);
      throw error;
    }
  }

  /**
   * Sends all earlier records without linger, and waits for their results.
   *
   * @throws KeldaError the first failure since the last flush, among the records whose result
   * nobody has asked for.
   */
  async flush(options: Pick<CallOptions, "signal"> = {}): Promise<void> {
    const { signal } = checked("the options of a flush", options, { signal: SIGNAL });
    const scope = new Scope(undefined, signal);
    await scope.race(this.#drain()).finally(() => scope.abort());
    this.#outbox.losses.raise();
  }

  /**
   * Flushes and ends the producer. The records that are left at the deadline, or when the signal
   * aborts, fail with CANCELLED. The default of `timeoutMs` is the delivery timeout, and begins
   * anew with that.
   *
   * @throws KeldaError DEADLINE_EXCEEDED at the deadline, otherwise as {@link Producer.flush} does.
   */
  async close(options: CallOptions = {}): Promise<void> {
    // Only the first caller gets the error, so that `await using` does not throw it again.
    if (this.#closing) return this.#closing.catch(() => {});
    this.#closing = this.#close(checked("the options of a close", options, CALL_RULES));
    return this.#closing;
  }

  /** Calls {@link Producer.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(options: CallOptions) {
    const { signal, timeoutMs = this.#outbox.options.deliveryTimeoutMs } = options;
    const since = options.timeoutMs === undefined ? () => this.#outbox.progressedAt : undefined;
    const limit = new Scope(undefined, signal);
    const message = `the producer could not send all records within ${timeoutMs} ms`;
    limit.abortAfter(timeoutMs, () => new KeldaError("DEADLINE_EXCEEDED", message), since);
    try {
      await limit.race(this.flush());
    } finally {
      limit.abort();
      this.#lifetime.abort(new KeldaError("CANCELLED", "the producer was closed before the ack"));
    }
  }

  async #drain(): Promise<void> {
    if (this.#waiters.size > 0) await this.#admitted;
    this.#outbox.sealAll();
    this.#sender.wake();
    await Promise.all(this.#outbox.batches().map((batch) => batch.outcome.promise));
  }

  /** Takes a record, unless it must wait. */
  #take(traced: Traced, partition: number | undefined, isNext: boolean): Delivery | undefined {
    if (this.#sender.isRefused) {
      this.#sender.retry();
      return undefined;
    }
    const size = this.#check(traced.record, partition);
    const { deliverAtMs } = traced.record;
    if (deliverAtMs !== undefined && !this.#horizon.allows(deliverAtMs)) return undefined;
    return isNext && this.#hasRoom(size) ? this.#add(traced, size, partition) : undefined;
  }

  /** Refuses a record that would fail its whole batch. Returns its size. */
  #check(record: NewRecord, partition = 0): number {
    const { recordBytesMax, batchBytesMax, recordHeadersMax } = this.#limits;
    const { partitionCount } = this.#outbox.options;
    if (partition >= partitionCount) {
      throw invalid(
        `${this.topic} has ${partitionCount} partitions, and no partition ${partition}`,
      );
    }
    if (this.#limits.requiresKeys && record.key === undefined) throw keyRequired(this.topic);
    if ((record.headers?.length ?? 0) > recordHeadersMax) {
      throw invalid(`a record may have at most ${recordHeadersMax} headers`);
    }
    const size = recordSize(record);
    if (!this.#fits(size)) {
      const limit = Math.min(recordBytesMax, batchBytesMax);
      throw invalid(`the record has ${size} bytes, and the limit of ${this.topic} is ${limit}`);
    }
    return size;
  }

  #fits(size: number): boolean {
    return size <= this.#limits.recordBytesMax && framedSize(size) <= this.#limits.batchBytesMax;
  }

  #hasRoom(size: number): boolean {
    const { bytes } = this.#outbox;
    return bytes === 0 || bytes + framedSize(size) <= this.#bufferBytes;
  }

  #add({ record, endSpan }: Traced, size: number, partition: number | undefined): Delivery {
    const delivery = this.#outbox.add(record, size, partition, performance.now());
    const { writer, outcome } = delivery.batch;
    // Only a new batch changes what the sender has to do.
    if (writer.count === 1) this.#sender.wake();
    if (endSpan) {
      void outcome.promise.then((it) => {
        const result = delivery.batch.resultOf(delivery.index, it);
        endSpan(KeldaError.is(result) ? result : undefined);
      });
    }
    return delivery;
  }

  #wait(signal: AbortSignal | undefined, take: () => Delivery | undefined): Promise<Delivery> {
    const scope = new Scope(this.#scope, signal);
    const taken = new Promise<Delivery>((resolve, reject) => {
      const admit = () => {
        try {
          const delivery = take();
          if (!delivery) return false;
          resolve(delivery);
        } catch (error) {
          reject(error);
        }
        return true;
      };
      const waiter = { scope, admit };
      this.#waiters.add(waiter);
      this.#sender.wake();
      scope.onAbort((reason) => {
        this.#waiters.delete(waiter);
        reject(reason);
        this.#sender.wake();
      });
    });
    const earlier = this.#admitted;
    this.#admitted = taken.then(
      () => earlier,
      () => earlier,
    );
    return taken;
  }

  #admitWaiters(): void {
    for (const waiter of this.#waiters) {
      if (!waiter.admit()) break;
      waiter.scope.abort();
    }
    // Lingering cannot fill a batch while the buffer is full.
    if (this.#waiters.size > 0 && this.#outbox.inFlight === 0) this.#outbox.sealAll();
  }
}

/** Returns the options of the outbox that the topic decides. */
function bounds({ limits, partitionCount }: TopicShape, wanted: { batchBytes: number }) {
  const batchBytes = Math.min(wanted.batchBytes, limits.batchBytesMax);
  return { partitionCount, batchBytes, batchRecords: limits.batchRecordsMax };
}
