import { Admin } from "./admin/admin.js";
import { type Appended, type AppendOptions, append } from "./append.js";
import { unpack } from "./batch/codec.js";
import { BOOLEAN, check, checked, either, OBJECT, type Rules, TEXT } from "./check/options.js";
import { withEnvironment } from "./environment.js";
import { invalid } from "./errors.js";
import type { AddJobResponse } from "./gen/kelda/v1/job_service_pb.js";
import { Log, type Logger } from "./log.js";
import { isAwaitedBy } from "./member/caller.js";
import { Member } from "./member/member.js";
import type { MemberOptions } from "./member/options.js";
import {
  addresses,
  type CallOptions,
  Channel,
  CONNECTION_RULES,
  type ConnectionOptions,
} from "./net/channel.js";
import { asksForTls, Connection } from "./net/connection.js";
import { Patience } from "./net/patience.js";
import { Scope } from "./net/scope.js";
import { type TlsOptions, tlsFiles } from "./net/tls-files.js";
import { tokenFile } from "./net/token-file.js";
import { type ProducerOptions, producerSettings } from "./producer/options.js";
import { Producer } from "./producer/producer.js";
import { Reader, type ReaderOptions } from "./reader/reader.js";
import type { NewRecord } from "./record.js";
import { KeyValue } from "./tables/key-value.js";
import { Table } from "./tables/table.js";
import { Writers } from "./tables/writers.js";
import { Tracing } from "./tracing.js";
import { addJob, type Transaction, transact, type UniqueJob } from "./transaction.js";

/** The default of a topic. */
const HEADERS_MAX = 64;

/**
 * How to reach a cluster. The addresses have the form `host:port`, also with `http://` before, or
 * with `https://`, which turns TLS on for all.
 */
export interface ClientOptions extends ConnectionOptions {
  /** Turns TLS on. With `true`, the client trusts the roots of Node. */
  tls?: boolean | TlsOptions | undefined;
  /** A file with the token. It is read again after two seconds, and after UNAUTHENTICATED. */
  tokenFile?: string | undefined;
  /** Gets gaps, failed handlers, waits, refusals, ended members and lost records. Default `console`. */
  logger?: Logger | undefined;
}

const PATH = either(TEXT, ["a file URL", (it) => it instanceof URL]);
const TLS_RULES: Rules<TlsOptions> = { caFile: PATH, certFile: PATH, keyFile: PATH };
const RULES: Rules<ClientOptions> = {
  ...CONNECTION_RULES,
  tls: either(BOOLEAN, OBJECT),
  tokenFile: PATH,
  logger: [
    "an object with warn() and error()",
    (it) => ["warn", "error"].every((level) => typeof Object(it)[level] === "function"),
  ],
};

/** The connections to a cluster. One client serves a whole process. */
export class Client implements AsyncDisposable {
  /** Topics, consumer groups, quotas and nodes. */
  readonly admin: Admin;
  readonly #channel: Channel;
  readonly #writers = new Writers();
  readonly #logger: Logger;
  readonly #connections: Connection[];
  readonly #producers = new Set<Producer>();
  readonly #members = new Set<Member>();
  #tracing: Promise<Tracing> | undefined;

  /**
   * Makes a client. It connects at the first call.
   *
   * @throws KeldaError INVALID_ARGUMENT for a malformed option. Node's error if a file of TLS cannot
   * be read or is malformed.
   */
  constructor(options: ClientOptions) {
    const settings = checked("the options of a client", options, RULES);
    if (settings.token !== undefined && settings.tokenFile !== undefined) {
      throw invalid("give either token or tokenFile");
    }
    const token = settings.tokenFile === undefined ? settings.token : tokenFile(settings.tokenFile);
    const servers = addresses(settings.servers);
    const wanted = settings.tls || servers.some(asksForTls);
    const files = wanted === true ? {} : wanted;
    const tls = files ? tlsFiles(checked("tls", files, TLS_RULES)) : undefined;
    const uploads = new Patience();
    this.#connections = servers.map((server) => new Connection(server, tls, uploads));
    const nodes = this.#connections.map(({ node }) => node);
    this.#logger = settings.logger ?? console;
    const hasCertificate = typeof files === "object" && files.certFile !== undefined;
    this.#channel = new Channel(nodes, { ...settings, token, hasCertificate }, this.#logger);
    this.admin = new Admin(this.#channel);
  }

  /**
   * Makes a client from `KELDA_SERVER`, `KELDA_CA_FILE`, `KELDA_CERT_FILE`, `KELDA_KEY_FILE`, and
   * `KELDA_TOKEN` or `KELDA_TOKEN_FILE`. Options win over variables. The constructor reads none.
   *
   * @throws KeldaError INVALID_ARGUMENT if variables contradict each other or name no file, or if
   * their token would leave this machine without TLS. Otherwise as the constructor does.
   */
  static fromEnv(options: Partial<ClientOptions> = {}): Client {
    const given = checked("the options of a client", options, RULES);
    return new Client(withEnvironment(given, process.env));
  }

  /**
   * Writes records with one call, and waits until they are durable. The records of one partition
   * are written together or not at all. Appends are not batched, and have no order against producers.
   *
   * @throws KeldaError such as EXPECTED_OFFSET_MISMATCH. Without an idempotency key, the client does
   * not repeat a call whose outcome is unknown, and some records may have been written.
   */
  async append(
    topic: string,
    records: readonly NewRecord[],
    options: AppendOptions = {},
  ): Promise<Appended> {
    this.#tracing ??= Tracing.load();
    const tracing = await this.#tracing;
    const trace = (record: NewRecord) => tracing.send(topic, record, HEADERS_MAX);
    return append(this.#channel, topic, records, options, trace);
  }

  /**
   * Appends records, commits offsets and acks records if all conditions hold: all of it, or none.
   * Each output gets a receipt, with the offset -1 if the broker no longer knows it. After an unknown
   * outcome, the call is repeated if it has an idempotency key, a commit or an ack.
   *
   * @throws KeldaError ALREADY_SETTLED if an input is done, perhaps by an earlier attempt. After a
   * retryable error or an abort, the transaction may have committed.
   */
  async transact(transaction: Transaction, options?: CallOptions): Promise<Appended> {
    this.#tracing ??= Tracing.load();
    return transact(this.#channel, transaction, options, await this.#tracing);
  }

  /** Appends a job, unless one with its unique key waits or runs. `added` tells which. */
  async addJob(job: UniqueJob, options?: CallOptions): Promise<AddJobResponse> {
    this.#tracing ??= Tracing.load();
    return addJob(this.#channel, job, options, await this.#tracing);
  }

  /**
   * Opens a producer.
   *
   * @throws KeldaError UNKNOWN_TOPIC, or another error of its first stream.
   */
  async producer(topic: string, options: ProducerOptions = {}): Promise<Producer> {
    check("the topic", topic, TEXT);
    const settings = producerSettings(options);
    const log = new Log(this.#logger, `producer of ${topic}`);
    const scope = new Scope(this.#channel.scope);
    const opening = new Scope(undefined, settings.signal);
    try {
      const producer = await opening.race(
        Producer.open(this.#channel, scope, topic, settings, log),
      );
      this.#producers.add(producer);
      scope.onAbort(() => this.#producers.delete(producer));
      return producer;
    } catch (error) {
      scope.abort(error);
      throw error;
    } finally {
      opening.abort();
    }
  }

  /**
   * Opens a reader. Its start is fixed when the promise resolves.
   *
   * @throws KeldaError UNKNOWN_TOPIC, TOPIC_REPLACED, or another error of its first stream.
   */
  async reader(topic: string, options: ReaderOptions = {}): Promise<Reader> {
    return Reader.open(this.#channel, topic, options, unpack);
  }

  /** Returns the calls that read and write a topic by key. */
  kv(topic: string): KeyValue {
    return new KeyValue(this.#channel, this.#writers, topic, async (record) => {
      this.#tracing ??= Tracing.load();
      return (await this.#tracing).send(topic, record, HEADERS_MAX);
    });
  }

  /**
   * Opens a local table that follows a topic. It does not wait for the records.
   *
   * @throws KeldaError UNKNOWN_TOPIC, or another error of its first stream.
   */
  async table(topic: string): Promise<Table> {
    return Table.open(this.#channel, topic, unpack);
  }

  /**
   * Makes a member of a consumer group. It joins in {@link Member.run}.
   *
   * @throws KeldaError INVALID_ARGUMENT for a malformed option.
   */
  member(options: MemberOptions): Member {
    const member: Member = new Member(this.#channel, options, this.#logger, () =>
      this.#members.delete(member),
    );
    this.#members.add(member);
    return member;
  }

  /**
   * Closes the members, then the producers that their handlers may use, then the readers and the
   * connections. Calls that are still under way fail with CANCELLED.
   *
   * For a handler or a callback that awaits it, it returns once the producers are flushed. The close goes
   * on when the handlers have ended.
   *
   * @throws KeldaError as {@link Producer.close} does, otherwise as {@link Member.close} does.
   */
  async close(): Promise<void> {
    const callers = Array.from(this.#members, (it) => it.caller);
    const closing = this.#close();
    if (callers.length === 0 || !(await isAwaitedBy(callers, closing))) return closing;
    // No caller is left for its error, which must not get lost.
    void closing.then();
    await Promise.all(Array.from(this.#producers, (it) => it.flush()));
  }

  /** Calls {@link Client.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    const members = await Promise.allSettled(
      Array.from(this.#members, (it) => it.closeWithClient()),
    );
    const closed = [];
    // Another producer may open, and take records, while these flush.
    while (this.#producers.size > 0) {
      closed.push(...(await Promise.allSettled(Array.from(this.#producers, (it) => it.close()))));
    }
    closed.push(...members);
    this.#channel.close();
    for (const connection of this.#connections) connection.close();
    for (const result of closed) if (result.status === "rejected") throw result.reason;
  }
}
