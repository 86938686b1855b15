import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { Admin } from "./admin/admin.js";
import { type Appended, type AppendOptions, append, produce } from "./append.js";
import { CALL_RULES, check, checked, PARTITION } from "./check/options.js";
import { checkedRecord } from "./check/record.js";
import { invalid } from "./errors.js";
import {
  addresses,
  type CallOptions,
  Channel,
  CONNECTION_RULES,
  type ConnectionOptions,
} from "./net/channel.js";
import { Node } from "./net/nodes.js";
import { Reader, type ReaderOptions } from "./reader/reader.js";
import type { NewRecord, RecordPosition } from "./record.js";
import { KeyValue } from "./tables/key-value.js";
import { Table } from "./tables/table.js";
import { Writers } from "./tables/writers.js";

/** Options of {@link WebClient.produce}. */
export interface ProduceOptions extends CallOptions {
  /** By default the keys decide. The records without a key go to one partition together. */
  partition?: number | undefined;
}

/**
 * A client for a page: admin, readers, tables and single writes. Browsers cannot stream requests, so
 * it has no producer and no member. The broker must name the page's origin in `--allowed-origins`.
 */
export class WebClient {
  /** Topics, consumer groups, quotas and nodes. */
  readonly admin: Admin;
  readonly #channel: Channel;
  readonly #writers = new Writers();

  /**
   * Makes a client. The addresses are URLs, such as `http://127.0.0.1:8080`.
   *
   * @throws KeldaError INVALID_ARGUMENT for a malformed option.
   */
  constructor(options: ConnectionOptions) {
    const settings = checked("the options of a client", options, CONNECTION_RULES);
    const nodes = addresses(settings.servers).map((baseUrl) => {
      if (!/^https?:\/\//.test(baseUrl))
        throw invalid(`${baseUrl} must start with http:// or https://`);
      return new Node(baseUrl, createGrpcWebTransport({ baseUrl }));
    });
    this.#channel = new Channel(nodes, settings);
    this.admin = new Admin(this.#channel);
  }

  /**
   * Opens a reader. Its start is fixed when the promise resolves.
   *
   * @throws KeldaError UNKNOWN_TOPIC, TOPIC_REPLACED, or another error of its first stream.
   */
  reader(topic: string, options: ReaderOptions = {}): Promise<Reader> {
    return Reader.open(this.#channel, topic, options);
  }

  /** Returns the calls that read and write a topic by key. */
  kv(topic: string): KeyValue {
    return new KeyValue(this.#channel, this.#writers, topic);
  }

  /**
   * Opens a local table that follows a topic. It does not wait for the records.
   *
   * @throws KeldaError UNKNOWN_TOPIC, or another error of its first stream.
   */
  table(topic: string): Promise<Table> {
    return Table.open(this.#channel, topic);
  }

  /**
   * Writes records with one call, and returns their positions in the same order.
   *
   * @throws KeldaError if it fails. Some records may have been written all the same; the client
   * repeats the call only if none was.
   */
  async produce(
    topic: string,
    records: readonly NewRecord[],
    options: ProduceOptions = {},
  ): Promise<RecordPosition[]> {
    check("records", records, ["an array", Array.isArray]);
    const taken = records.map((record) => checkedRecord(record, options));
    const rules = { ...CALL_RULES, partition: PARTITION };
    const settings = checked("the options of a produce", options, rules);
    return (await produce(this.#channel, topic, taken, settings)).receipts;
  }

  /**
   * As {@link WebClient.produce}, with an idempotency key or an expected offset.
   *
   * @throws KeldaError EXPECTED_OFFSET_MISMATCH, IDEMPOTENCY_KEY_REUSED, or as that does.
   */
  append(
    topic: string,
    records: readonly NewRecord[],
    options: AppendOptions = {},
  ): Promise<Appended> {
    return append(this.#channel, topic, records, options);
  }

  /** Ends the readers. Calls that are under way fail with CANCELLED. */
  close(): void {
    this.#channel.close();
  }

  /** Calls {@link WebClient.close}. */
  [Symbol.dispose](): void {
    this.close();
  }
}
