import { CALL_RULES, strictlyChecked } from "../check/options.js";
import { KeldaError, messageOf, type Reason } from "../errors.js";
import { TopicService } from "../gen/kelda/v1/topic_service_pb.js";
import { Log } from "../log.js";
import { Backoff } from "../net/backoff.js";
import type { CallOptions, Channel } from "../net/channel.js";
import { Deferred, Scope } from "../net/scope.js";
import { startPosition } from "../position.js";
import type { Progress, Unpack } from "../reader/progress.js";
import { Reader, type ReaderState } from "../reader/reader.js";
import type { Bytes, ConsumedRecord } from "../record.js";
import { checkedBytes } from "./entry.js";
import { Rows } from "./rows.js";

const REBUILDS: Reason[] = ["DELETIONS_MISSED", "OFFSET_OUT_OF_RANGE", "TOPIC_REPLACED"];

/**
 * The newest record of each key of a topic, in memory. The offset of a record is its revision. It
 * follows the topic as a reader does, so it needs no key index. It is empty at first: await
 * {@link Table.sync}.
 *
 * If it has missed deletions or records, or its topic was replaced, it reads the topic again. It keeps
 * its old records meanwhile, and is not current. After a final error or a close, its reads throw.
 */
export class Table implements Iterable<ConsumedRecord>, Disposable {
  readonly #channel: Channel;
  readonly #topic: string;
  readonly #scope: Scope;
  readonly #backoff = new Backoff();
  readonly #waiters = new Set<() => void>();
  #reader: Reader;
  #rows = new Rows();
  /** It differs from `#rows` during a rebuild. */
  #shown = this.#rows;
  /** That of the reader, while the table is current. */
  #current: Progress | undefined;
  /** While the reader does not wait, its position may be a record ahead of the table. */
  #isWaiting = false;

  private constructor(channel: Channel, topic: string, reader: Reader) {
    this.#channel = channel;
    this.#topic = topic;
    this.#reader = reader;
    this.#scope = new Scope(channel.scope);
    this.#scope.onAbort(() => this.#reader.close());
  }

  /** @internal */
  static async open(channel: Channel, topic: string, unpack?: Unpack): Promise<Table> {
    const reader = await Reader.open(channel, topic, { follow: true }, unpack);
    const table = new Table(channel, topic, reader);
    const log = new Log(channel.logger, `table of ${topic}`);
    table.#run(log, unpack).catch((error) => {
      if (!table.#scope.aborted) log.emit("error", `has ended: ${messageOf(error)}`);
      table.#scope.abort(error);
    });
    return table;
  }

  /** Whether it is connected, and has all that the topic had when it connected. */
  get isCurrent(): boolean {
    return this.#current !== undefined && !this.#scope.aborted;
  }

  /** The number of its keys. */
  get size(): number {
    this.#scope.throwIfAborted();
    return this.#shown.records.size;
  }

  /** Returns the newest record of a key that it has read, or `undefined` if the key is absent. */
  get(key: Bytes): ConsumedRecord | undefined {
    this.#scope.throwIfAborted();
    return this.#shown.get(checkedBytes("key", key));
  }

  /** Yields a snapshot of its records, in no order. */
  [Symbol.iterator](): IterableIterator<ConsumedRecord> {
    this.#scope.throwIfAborted();
    return [...this.#shown.records.values()].values();
  }

  /**
   * Waits until the table is current, and has all that was written before this call.
   *
   * @throws KeldaError DEADLINE_EXCEEDED after the timeout, or the error that has ended the table.
   */
  async sync(options: CallOptions = {}): Promise<void> {
    const settings = strictlyChecked("the options of a sync", options, CALL_RULES);
    const { signal, timeoutMs = this.#channel.timeoutMs } = settings;
    const limit = new Scope(this.#scope, signal);
    const message = `the table of ${this.#topic} has not caught up within ${timeoutMs} ms`;
    const isDefault = settings.timeoutMs === undefined && this.#channel.hasDefaultTimeout;
    const since = isDefault ? () => this.#channel.nodes.movedAt : undefined;
    limit.abortAfter(timeoutMs, () => new KeldaError("DEADLINE_EXCEEDED", message), since);
    await this.#sync(limit, settings.timeoutMs).finally(() => limit.abort());
  }

  /** Ends its stream. */
  close(): void {
    this.#scope.abort(new KeldaError("CANCELLED", "the table is closed"));
  }

  /** Calls {@link Table.close}. */
  [Symbol.dispose](): void {
    this.close();
  }

  async #run(log: Log, unpack: Unpack | undefined): Promise<void> {
    for (;;) {
      this.#reader.observe((state, progress) => this.#note(state, progress));
      try {
        for await (const record of this.#reader) this.#rows.apply(record);
        return;
      } catch (error) {
        if (!REBUILDS.some((reason) => KeldaError.is(error, reason))) throw error;
        log.write("warn", "rebuild", `reads its topic again: ${messageOf(error)}`);
      }
      await this.#scope.sleep(this.#backoff.next());
      this.#scope.throwIfAborted();
      this.#rows = new Rows();
      this.#reader = Reader.followLazily(this.#channel, this.#topic, unpack);
    }
  }

  #note(state: ReaderState, progress: Progress): void {
    this.#isWaiting = state === "waiting";
    if (state === "disconnected") this.#current = undefined;
    if (!this.#isWaiting) return;
    for (const [partition, start] of progress.logStarts) this.#rows.trim(partition, start);
    progress.logStarts.clear();
    this.#current = progress.hasCaughtUp() ? progress : undefined;
    if (this.#current) {
      this.#shown = this.#rows;
      this.#backoff.reset();
    }
    for (const waiter of this.#waiters) waiter();
  }

  async #sync(scope: Scope, timeoutMs: number | undefined): Promise<void> {
    const request = { topic: this.#topic, position: startPosition("latest") };
    for (;;) {
      const rows = this.#rows;
      const { topicId, offsets } = await this.#channel.persist(
        (call, leftMs) => call.unary(TopicService.method.listOffsets, request, leftMs),
        { scope, timeoutMs },
      );
      const hasAll = () => this.#current?.topicId === topicId && this.#current.hasReached(offsets);
      await this.#until(scope, () => rows !== this.#rows || hasAll());
      // After a rebuild, these may be the offsets of an earlier topic.
      if (rows !== this.#rows) continue;
      for (const { partition, logStartOffset } of offsets) rows.trim(partition, logStartOffset);
      return;
    }
  }

  #until(scope: Scope, isMet: () => boolean): Promise<void> {
    const met = new Deferred();
    const waiter = () => {
      if (this.#isWaiting && isMet()) met.resolve();
    };
    this.#waiters.add(waiter);
    waiter();
    return scope.race(met.promise).finally(() => this.#waiters.delete(waiter));
  }
}
