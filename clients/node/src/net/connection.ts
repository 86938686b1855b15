import * as http2 from "node:http2";
import type { SecureContext } from "node:tls";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { invalid } from "../errors.js";
import { ON_BYTES } from "./call.js";
import { Node } from "./nodes.js";
import type { Patience } from "./patience.js";
import type { TlsSource } from "./tls-files.js";
import { Traffic } from "./traffic.js";

const MIB = 1 << 20;
const MESSAGE_BYTES_MAX = 17 * MIB;
/** The broker may send so much ahead of a reader. */
const STREAM_WINDOW_BYTES = 2 * MIB;
const CONNECTION_WINDOW_BYTES = 16 * MIB;
/** In megabytes. Node resets streams above this; its default of 10 is less than one message. */
const SESSION_MEMORY_MAX = 512;
/** Each server should allow so many streams (RFC 9113, 6.5.2). Further ones may wait for ever. */
const SESSION_STREAMS_MAX = 100;
const SESSIONS_MAX = 32;

interface SessionState {
  /** Once the files of TLS have another one, the session closes after its last stream. */
  context: SecureContext | undefined;
  streams: number;
  /** Those of them that keep the process alive. */
  holders: number;
  traffic: Traffic;
  /** Destroys the socket. The session only ends it, and that waits for a peer that may be dead. */
  socket: AbortController;
}

export function hostAndPort(server: string): string {
  return server.replace(/^https?:\/\/|\/$/g, "");
}

export function asksForTls(server: string): boolean {
  return server.startsWith("https://");
}

/** The HTTP/2 sessions with one node. Connect's own manager cannot widen its window. */
export class Connection {
  readonly authority: string;
  readonly node: Node;
  readonly #tls: TlsSource | undefined;
  /** After a GOAWAY, a session keeps its streams and gets no new ones. */
  readonly #sessions = new Map<http2.ClientHttp2Session, SessionState>();
  #context: SecureContext | undefined;
  #isClosed = false;
  /** That of the call for which Connect is about to ask for a stream. It aborts when the call ends. */
  #signal: AbortSignal | undefined;
  /** Tells the same call that its bytes have moved. */
  #onBytes = ON_BYTES.defaultValue;
  readonly #listeners = new WeakMap<http2.ClientHttp2Stream, () => void>();

  constructor(server: string, tls: TlsSource | undefined, uploads: Patience) {
    if (tls && server.startsWith("http://")) {
      throw invalid(`${server} is a plain address, but TLS is on: leave out http://`);
    }
    const address = hostAndPort(server);
    const url = `${tls ? "https" : "http"}://${address}`;
    if (!/^[^/]+:\d+$/.test(address) || !URL.canParse(url)) {
      throw invalid(`${JSON.stringify(server)} is no address of the form host:port`);
    }
    this.authority = new URL(url).origin;
    this.#tls = tls;
    const transport = createGrpcTransport({
      baseUrl: this.authority,
      sessionManager: this,
      readMaxBytes: MESSAGE_BYTES_MAX,
      // Batches have their own compression.
      acceptCompression: [],
      interceptors: [
        (next) => (request) => {
          this.#signal = request.signal;
          this.#onBytes = request.contextValues.get(ON_BYTES);
          return next(request);
        },
      ],
    });
    this.node = new Node(address, transport, tls, uploads);
  }

  /** Opens a stream for Connect. */
  async request(
    method: string,
    path: string,
    headers: http2.OutgoingHttpHeaders,
  ): Promise<http2.ClientHttp2Stream> {
    if (this.#isClosed) throw new Error("the client is closed");
    const session = this.#choose();
    const all = { ...headers, ":method": method, ":path": path };
    const reset = path.endsWith("/Subscribe") ? new AbortController() : undefined;
    const stream = session.request(all, { signal: reset?.signal });
    // `close` also ends the stream, and a member that ends its stream leaves its consumer group. The
    // signal only resets it. `waitForTrailers` must not hold the end back: if such a stream is
    // destroyed right after `close`, Node 26 fails an assertion that kills the process.
    if (reset) stream.close = () => reset.abort();
    // Connect would go on waiting for the headers of a stream that closes without an error.
    const unanswered = () => stream.emit("error", new Error("the connection was closed"));
    stream.once("close", unanswered).once("response", () => stream.off("close", unanswered));
    stream.on("error", () => {});
    // Connect leaves a stream alone that the broker has ended. Node keeps it until it is read, and
    // until this side has ended too.
    this.#signal?.addEventListener("abort", () => {
      stream.removeAllListeners("readable").resume();
      if (!stream.writableEnded) stream.close(http2.constants.NGHTTP2_CANCEL);
    });
    this.#listeners.set(stream, this.#onBytes);
    this.#sessions.get(session)?.traffic.pace(stream, this.#onBytes);
    this.#count(session, path, 1);
    stream.once("close", () => this.#count(session, path, -1));
    return stream;
  }

  /** Connect calls it for each chunk of a response. */
  notifyResponseByteRead(stream: http2.ClientHttp2Stream): void {
    this.#listeners.get(stream)?.();
  }

  close(): void {
    this.#isClosed = true;
    for (const [session, { socket }] of this.#sessions) {
      session.destroy();
      socket.abort();
    }
  }

  /** Returns the session with the fewest streams, or a new one if all are full. */
  #choose(): http2.ClientHttp2Session {
    this.#context = this.#tls?.(false);
    this.#closeRetired();
    const usable = [...this.#sessions].filter(
      ([it, { context }]) => !it.closed && !it.destroyed && context === this.#context,
    );
    const [best] = usable.sort(([, a], [, b]) => a.streams - b.streams);
    if (!best) return this.#open();
    const [session, { streams }] = best;
    return streams < SESSION_STREAMS_MAX || usable.length >= SESSIONS_MAX ? session : this.#open();
  }

  /** Only a session with streams keeps the process alive. A producer decides that by its timer. */
  #count(session: http2.ClientHttp2Session, path: string, change: number): void {
    const state = this.#sessions.get(session);
    if (!state) return;
    state.streams += change;
    if (!path.endsWith("/ProduceStream")) state.holders += change;
    if (state.holders > 0) session.ref();
    else session.unref();
    this.#closeRetired();
  }

  #closeRetired(): void {
    for (const [session, { context, streams }] of this.#sessions) {
      if (context !== this.#context && streams === 0) session.close();
    }
  }

  #open(): http2.ClientHttp2Session {
    const socket = new AbortController();
    const socketOptions = { secureContext: this.#context, signal: socket.signal };
    const session = http2.connect(this.authority, {
      ...socketOptions,
      maxSessionMemory: SESSION_MEMORY_MAX,
      settings: { initialWindowSize: STREAM_WINDOW_BYTES, enablePush: false },
    });
    const traffic = new Traffic(session, this.node.uploads, (at) => {
      this.node.movedAt = Math.max(this.node.movedAt, at);
    });
    const state = { context: this.#context, streams: 0, holders: 0, traffic, socket };
    const keepalive = setInterval(() => {
      if (session.destroyed || traffic.tick(state.streams > 0)) return;
      session.destroy(new Error("the node does not answer pings"));
      socket.abort();
    }, 1000).unref();
    session.once("connect", () => {
      this.node.hasConnected = true;
      if (!session.destroyed) session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
    });
    // Its streams report the error.
    session.on("error", () => {});
    session.once("close", () => {
      clearInterval(keepalive);
      this.#sessions.delete(session);
      this.node.isReady = false;
    });
    this.#sessions.set(session, state);
    return session;
  }
}
