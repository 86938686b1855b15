import {
  create,
  type DescMessage,
  type DescMethodStreaming,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { createContextKey, createContextValues } from "@connectrpc/connect";
import { KeldaError } from "../errors.js";
import { blamesNode, fromTransport, silence, streamEnded } from "./failures.js";
import { Mailbox } from "./mailbox.js";
import type { Node, Nodes, RequestHeaders } from "./nodes.js";
import type { Patience } from "./patience.js";
import { countdown, type Scope, TIMER_MS_MAX } from "./scope.js";
import { authorization, type TokenSource } from "./token.js";

/** How long one node may take to send the first message of a stream. */
const OPEN_MS_MAX = 10_000;
/** After so long without an answer, a probe asks whether the node still serves. */
const DOUBT_MS = 1000;
/** The slowest link needs about as long for so many bytes as a probe may wait behind them. */
const LARGE_UPLOAD_BYTES = 64 << 10;
/** The broker's deadline ends later than the client's, so that a timeout always looks the same. */
const DEADLINE_GRACE_MS = 1000;

/** The transport calls it whenever bytes of this call have moved. */
export const ON_BYTES = createContextKey(() => {});

/** A stream that has sent its first message. */
export interface Stream<T> {
  readonly call: Call;
  readonly first: T;
  /** Returns the next message. The end of the stream is a retryable error. */
  next(): Promise<T>;
}

/** One attempt of a call or a stream, on one node. Aborting its scope cancels it. */
export class Call {
  readonly #controller = new AbortController();
  // Private also at run time, so that `console.log` shows no token.
  readonly #token: string | TokenSource | undefined;
  readonly #headers: RequestHeaders;
  readonly #tls: object | undefined;
  readonly #context = createContextValues().set(ON_BYTES, () => this.#move());
  /** When its own bytes have last moved. */
  #movedAt = Number.NEGATIVE_INFINITY;
  /** The wait for the next message. */
  #silence: { start: number; limitMs: number; end(): void } | undefined;
  #doubt: ReturnType<typeof setInterval> | undefined;

  constructor(
    readonly scope: Scope,
    private readonly nodes: Nodes,
    readonly node: Node,
    token: string | TokenSource | undefined,
    headers: RequestHeaders,
  ) {
    this.#token = token;
    this.#headers = headers;
    this.#tls = node.tls?.(false);
    scope.onAbort(() => {
      this.#heard();
      this.#controller.abort();
    });
  }

  /** When its own bytes have last moved, or those on a slow link to its node. */
  get movedAt(): number {
    return Math.max(this.#movedAt, this.node.movedAt);
  }

  /** Returns the last sign of life for a wait that began at `start`. */
  aliveAt(start: number): number {
    return Math.max(this.#movedAt, this.node.aliveAt(start));
  }

  async unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    leftMs: number,
  ): Promise<MessageShape<O>> {
    const toldMs = Math.ceil(leftMs) + DEADLINE_GRACE_MS;
    // The header has room for eight digits.
    const timeoutMs = toldMs < 1e8 ? toldMs : undefined;
    const size = () => toBinary(method.input, create(method.input, request)).length;
    let isLarge: boolean | undefined;
    this.doubt(() => {
      isLarge ??= size() >= LARGE_UPLOAD_BYTES;
      return isLarge;
    });
    const { signal } = this.#controller;
    const answer = this.node.transport.unary(
      method,
      signal,
      timeoutMs,
      this.#headers,
      request,
      this.#context,
    );
    const { message } = await this.#hear(answer);
    this.scope.abort();
    return message;
  }

  async stream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodStreaming<I, O>,
    requests: AsyncIterable<MessageInitShape<I>>,
    patience?: Patience,
  ): Promise<Stream<MessageShape<O>>> {
    const { signal } = this.#controller;
    const answer = this.node.transport.stream(
      method,
      signal,
      undefined,
      this.#headers,
      requests,
      this.#context,
    );
    const iterator = answer.then(({ message }) => message[Symbol.asyncIterator]());
    const read = async () => {
      const result = await (await iterator).next();
      if (result.done) throw streamEnded();
      return result.value;
    };
    const next = () => this.#hear(read());
    this.expect(OPEN_MS_MAX, patience);
    this.doubt();
    return { call: this, first: await next(), next };
  }

  /** Opens a stream that has only one request. */
  serverStream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodStreaming<I, O>,
    request: MessageInitShape<I>,
    patience?: Patience,
  ): Promise<Stream<MessageShape<O>>> {
    const requests = new Mailbox(request);
    requests.end();
    return this.stream(method, requests, patience);
  }

  /** Fails the call after so long without a message or a sign of life. A limit that already runs stays. */
  expect(usualMs: number, patience?: Patience): void {
    if (this.scope.aborted || this.#silence) return;
    const start = performance.now();
    const factor = patience?.factor(start) ?? 1;
    const limitMs = Math.min(usualMs * factor, TIMER_MS_MAX);
    const fail = () => {
      this.fail(silence(this.node.address, limitMs));
      patience?.need(2 * factor, performance.now());
    };
    const stop = countdown(limitMs, fail, () => this.aliveAt(start));
    const end = () => {
      stop();
      const now = performance.now();
      if (factor > 1 && now > this.aliveAt(start) + usualMs) patience?.need(factor, now);
    };
    this.#silence = { start, limitMs, end };
  }

  /**
   * Until the next message, fails the call if its node stops serving while another one serves. A large
   * upload leaves only one node so, since it may hold up the probes of each.
   */
  doubt(isLarge: () => boolean = () => false): void {
    if (this.scope.aborted || this.#doubt) return;
    const { uploads } = this.node;
    const doubt = setInterval(async () => {
      const factor = uploads.factor(performance.now());
      if (factor > 1 && isLarge()) return uploads.need(factor, performance.now());
      if ((await this.nodes.isOutdone(this.node, this.#headers)) && this.#doubt === doubt) {
        if (isLarge()) uploads.need(2 * factor, performance.now());
        this.fail(new KeldaError("UNAVAILABLE", `${this.node.address} has stopped serving`));
      }
    }, DOUBT_MS);
    this.#doubt = doubt;
  }

  /** Cancels the call. If the error blames the node, other calls avoid it until it answers. */
  fail(error: KeldaError): void {
    if (!this.scope.aborted && blamesNode(error)) this.node.isReady = false;
    this.scope.abort(error);
  }

  async #hear<T>(answer: Promise<T>): Promise<T> {
    try {
      const message = await this.scope.race(answer);
      this.#heard();
      return message;
    } catch (thrown) {
      this.scope.throwIfAborted();
      const error = KeldaError.is(thrown) ? thrown : fromTransport(thrown, this.node.address);
      try {
        if (error.code !== "UNAUTHENTICATED") throw error;
        // The source may hang, so the scope and its limits last until it has answered.
        const renewed = await this.scope.race(authorization(this.#token, true));
        const isSameTls = this.node.tls?.(true) === this.#tls;
        if (isSameTls && renewed.authorization === this.#headers.authorization) throw error;
        throw new KeldaError(error.code, error.message, { ...error, retryable: true });
      } finally {
        this.fail(error);
      }
    }
  }

  #move(): void {
    const now = performance.now();
    const wait = this.#silence;
    // If this process was frozen beyond the limit, the bytes are stale.
    if (!wait || now < this.aliveAt(wait.start) + wait.limitMs) this.#movedAt = now;
  }

  #heard(): void {
    this.#silence?.end();
    clearInterval(this.#doubt);
    this.#silence = undefined;
    this.#doubt = undefined;
  }
}
