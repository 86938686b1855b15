import { toMessage } from "../append.js";
import { check, strictlyChecked, TEXT } from "../check/options.js";
import { checkedRecord } from "../check/record.js";
import { invalid, KeldaError, orUntraced, present } from "../errors.js";
import { type KeyEntry, TableService } from "../gen/kelda/v1/table_service_pb.js";
import type { CallOptions, Channel } from "../net/channel.js";
import type { Bytes, NewRecord } from "../record.js";
import type { Traced } from "../tracing.js";
import { checkedBytes, type Entry, toEntry } from "./entry.js";
import {
  conditionOf,
  DELETE_RULES,
  type DeleteOptions,
  PUT_RULES,
  type PutOptions,
  REVISIONS_RULES,
  type RevisionsOptions,
  WATCH_RULES,
  type WatchOptions,
} from "./options.js";
import { type WatchEvent, watch } from "./watch.js";
import type { Writers } from "./writers.js";

const { method } = TableService;

type Trace = (record: NewRecord) => Promise<Traced | undefined>;
type Place = { pageToken?: string; topicId?: bigint };
type Page = { entries: KeyEntry[]; nextPageToken: string; topicId: bigint };

/**
 * Reads and writes by key, in a topic with `keyIndex`. Gets, puts and deletes are linearizable, and
 * no retry stores a write twice. A write that has failed with a retryable error may have been stored.
 */
export class KeyValue {
  readonly #channel: Channel;
  readonly #writers: Writers;
  readonly #topic: string;
  readonly #trace: Trace | undefined;

  /** @internal */
  constructor(channel: Channel, writers: Writers, topic: string, trace?: Trace) {
    check("the topic", topic, TEXT);
    this.#channel = channel;
    this.#writers = writers;
    this.#topic = topic;
    this.#trace = trace;
  }

  /** Returns the newest record of a key, or `undefined` if the key is absent. */
  async get(key: Bytes, options?: CallOptions): Promise<Entry | undefined> {
    const request = { topic: this.#topic, key: checkedBytes("key", key) };
    try {
      return toEntry(present((await this.#channel.call(method.getKey, request, options)).entry));
    } catch (error) {
      if (KeldaError.is(error, "KEY_NOT_FOUND")) return undefined;
      throw error;
    }
  }

  /**
   * Writes a key, and returns its new revision, which may be `0n`.
   *
   * @throws KeldaError REVISION_MISMATCH if the condition does not hold; see {@link KeldaError.revision}.
   */
  async put(key: Bytes, value: Bytes, options: PutOptions = {}): Promise<bigint> {
    const settings = strictlyChecked("the options of a put", options, PUT_RULES);
    const condition = conditionOf(options);
    const pair = { key: checkedBytes("key", key), value: checkedBytes("value", value) };
    const record = checkedRecord({ ...pair, headers: settings.headers, ttlMs: settings.ttlMs });
    const traced = await this.#trace?.(record);
    const { signal, timeoutMs } = settings;
    const write = ([sent]: NewRecord[]) => {
      const { headers, ttlMs } = toMessage(present(sent));
      const request = { topic: this.#topic, ...pair, headers, ttlMs, condition };
      return this.#writers.lend((writer, onDoubt) =>
        this.#channel.call(method.putKey, { ...request, writer }, { signal, timeoutMs }, onDoubt),
      );
    };
    try {
      const { revision } = await orUntraced(write, [traced?.record ?? record], [record]);
      traced?.endSpan?.();
      return present(revision);
    } catch (error) {
      traced?.endSpan?.(error);
      throw error;
    }
  }

  /**
   * Deletes a key, and returns the revision of the tombstone.
   *
   * @throws KeldaError as {@link KeyValue.put} does.
   */
  async delete(key: Bytes, options: DeleteOptions = {}): Promise<bigint> {
    const { signal, timeoutMs } = strictlyChecked("the options of a delete", options, DELETE_RULES);
    const condition = conditionOf(options);
    if (condition?.case === "ifAbsent") throw invalid("a delete needs a bigint as ifRevision");
    const request = { topic: this.#topic, key: checkedBytes("key", key), condition };
    const { revision } = await this.#writers.lend((writer, onDoubt) =>
      this.#channel.call(method.deleteKey, { ...request, writer }, { signal, timeoutMs }, onDoubt),
    );
    return present(revision);
  }

  /** Yields the present keys. It scans the topic; a key that changes meanwhile may come again. */
  list(prefix: Bytes = "", options?: CallOptions): AsyncGenerator<Entry, void> {
    const request = { topic: this.#topic, prefix: checkedBytes("prefix", prefix) };
    return entries((at) => this.#channel.call(method.listKeys, { ...request, ...at }, options));
  }

  /**
   * Yields the records of a key since it was last absent, oldest first. On a compacted topic, a key
   * has only its newest record.
   */
  revisions(key: Bytes, options: RevisionsOptions = {}): AsyncGenerator<Entry, void> {
    const { after, ...call } = strictlyChecked("the options of a list", options, REVISIONS_RULES);
    const request = { topic: this.#topic, key: checkedBytes("key", key), afterRevision: after };
    return entries((at) =>
      this.#channel.call(method.listKeyRevisions, { ...request, ...at }, call),
    );
  }

  /**
   * Yields the present values, one `current` event, and then the changes. It resumes as a following
   * reader does. If it falls behind, it may get only the newest change of a key.
   *
   * @throws KeldaError DELETIONS_MISSED if it has fallen too far behind: discard its entries, and
   * watch again.
   */
  watch(options: WatchOptions = {}): AsyncGenerator<WatchEvent, void> {
    const { key, prefix, signal } = strictlyChecked("the options of a watch", options, WATCH_RULES);
    if (key !== undefined && prefix !== undefined) throw invalid("give key or prefix, not both");
    const kind = key === undefined ? "prefix" : "key";
    const value = checkedBytes(kind, key ?? prefix ?? "");
    return watch(this.#channel, this.#topic, { case: kind, value }, signal);
  }
}

async function* entries(read: (place: Place) => Promise<Page>): AsyncGenerator<Entry, void> {
  for (let place: Place = {}; ;) {
    const page = await read(place);
    yield* page.entries.map(toEntry);
    if (!page.nextPageToken) return;
    place = { pageToken: page.nextPageToken, topicId: page.topicId };
  }
}
