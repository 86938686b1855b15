import { readFileSync } from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";
import { Admin } from "./admin/admin.js";
import { loadCodecs, unpack } from "./batch/codec.js";
import { invalid } from "./errors.js";
import { Member } from "./member/member.js";
import type { MemberOptions } from "./member/options.js";
import { addresses, Channel, type ConnectionOptions } from "./net/channel.js";
import { Connection } from "./net/connection.js";
import { Scope } from "./net/scope.js";
import { tokenFile } from "./net/token-file.js";
import { Producer, type ProducerOptions } from "./producer/producer.js";
import { Reader, type ReaderOptions } from "./reader/reader.js";

/** The files of TLS, in PEM. The client reads them when it is made. */
export interface TlsOptions {
  /** The certificates to trust instead of Node's roots. */
  caFile?: string | undefined;
  /** The client's own certificate. */
  certFile?: string | undefined;
  /** Its private key. */
  keyFile?: string | undefined;
}

/** How to reach a cluster. The addresses have the form `host:port`. */
export interface ClientOptions extends ConnectionOptions {
  /** Turns TLS on. The broker has none yet, so this needs a proxy before it. */
  tls?: boolean | TlsOptions | undefined;
  /** A file with the token. It is read again after two seconds, and after UNAUTHENTICATED. */
  tokenFile?: string | undefined;
}

/** The connections to a cluster. One client serves a whole process. */
export class Client implements AsyncDisposable {
  /** Topics, consumer groups, quotas and nodes. */
  readonly admin: Admin;
  readonly #channel: Channel;
  readonly #connections: Connection[];
  readonly #producers = new Set<Producer>();
  readonly #members = new Set<Member>();

  /**
   * Makes a client. It connects at the first call.
   *
   * @throws KeldaError INVALID_ARGUMENT for a malformed option. Node's error if a file of TLS cannot
   * be read, or the certificate and the key are malformed.
   */
  constructor(options: ClientOptions) {
    if (options.token !== undefined && options.tokenFile !== undefined) {
      throw invalid("give either token or tokenFile");
    }
    const token = options.tokenFile === undefined ? options.token : tokenFile(options.tokenFile);
    const tls = options.tls ? secureContext(options.tls === true ? {} : options.tls) : undefined;
    this.#connections = addresses(options.servers).map((address) => new Connection(address, tls));
    const nodes = this.#connections.map(({ node }) => node);
    this.#channel = new Channel(nodes, { ...options, token });
    this.admin = new Admin(this.#channel);
  }

  /**
   * Opens a producer.
   *
   * @throws KeldaError UNKNOWN_TOPIC, or another error of its first stream.
   */
  async producer(topic: string, options: ProducerOptions = {}): Promise<Producer> {
    const scope = new Scope(this.#channel.scope);
    const opening = new Scope(undefined, options.signal);
    try {
      const producer = await opening.race(Producer.open(this.#channel, scope, topic, options));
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
    await loadCodecs();
    return Reader.open(this.#channel, topic, options, unpack);
  }

  /**
   * Makes a member of a consumer group. It joins in {@link Member.run}.
   *
   * @throws KeldaError INVALID_ARGUMENT for a malformed option.
   */
  member(options: MemberOptions): Member {
    const member: Member = new Member(this.#channel, options, () => this.#members.delete(member));
    this.#members.add(member);
    return member;
  }

  /**
   * Closes the members, then the producers that their handlers may use, then the readers and the
   * connections. Calls that are still under way fail with CANCELLED. A handler must not wait for it.
   *
   * @throws KeldaError as {@link Producer.close} does.
   */
  async close(): Promise<void> {
    await Promise.all(Array.from(this.#members, (member) => member.close()));
    const closed = await Promise.allSettled(Array.from(this.#producers, (it) => it.close()));
    this.#channel.close();
    for (const connection of this.#connections) connection.close();
    for (const result of closed) if (result.status === "rejected") throw result.reason;
  }

  /** Calls {@link Client.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function secureContext({ caFile, certFile, keyFile }: TlsOptions): SecureContext {
  if ((certFile === undefined) !== (keyFile === undefined)) {
    throw invalid("give both certFile and keyFile, or neither");
  }
  const read = (path: string | undefined) => (path === undefined ? undefined : readFileSync(path));
  return createSecureContext({ ca: read(caFile), cert: read(certFile), key: read(keyFile) });
}
