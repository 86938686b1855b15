import type {
  DescMessage,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { checkedMessage } from "../check/message.js";
import {
  arrayOf,
  atLeast,
  CALL_RULES,
  checked,
  either,
  FUNCTION,
  type Rules,
  TEXT,
} from "../check/options.js";
import { KeldaError } from "../errors.js";
import { Log, type Logger } from "../log.js";
import { Backoff } from "./backoff.js";
import { Call } from "./call.js";
import { hadNoEffect, isRefusal, REFUSAL_PAUSE_MS } from "./failures.js";
import { type Node, Nodes } from "./nodes.js";
import { Scope } from "./scope.js";
import { authorization, type TokenSource } from "./token.js";
import { Wait } from "./wait.js";

export const TIMEOUT_MS = 60_000;
/** The broker gives no call more time. The largest message needs nearly as much on the slowest link. */
const SLOW_CALL_MS_MAX = 600_000;
/** After its last byte, a call on a slow link may take so much longer. */
const SLOW_CALL_GRACE_MS = 10_000;

/** Options of every client. */
export interface ConnectionOptions {
  /**
   * Addresses of nodes. Any node takes any call. A text may hold several, with commas or line breaks
   * between.
   */
  servers: string | readonly string[];
  /** A token of the cluster, or a JWT. */
  token?: string | TokenSource | undefined;
  /**
   * Milliseconds for all attempts of a call. A reader gives up after so long without a stream, and
   * so does a member that has never joined. Default 60,000; `Infinity` is allowed. Unless it is set,
   * a following reader and a watch outlast every outage once they have opened. That reader and a
   * member then also wait for a removed grant, and for new credentials from a file or a function.
   * The default also waits while a slow link carries a large message.
   */
  timeoutMs?: number | undefined;
}

export const CONNECTION_RULES: Rules<ConnectionOptions> = {
  servers: either(TEXT, arrayOf(TEXT)),
  token: either(TEXT, FUNCTION),
  timeoutMs: atLeast(1),
};

/** Options of one call. */
export interface CallOptions {
  /** Cancels the call, which then throws the reason of the signal. */
  signal?: AbortSignal | undefined;
  /** Replaces {@link ConnectionOptions.timeoutMs}. */
  timeoutMs?: number | undefined;
}

/** How {@link Channel.persist} repeats. */
interface Persistence {
  /** The lifetime of the calls. */
  scope: Scope;
  timeoutMs?: number | undefined;
  backoff?: Backoff;
  /** The call must not be repeated after an unknown outcome. */
  once?: boolean;
  /** Is called before the repeat of an attempt that may have had an effect. */
  onDoubt?: (() => void) | undefined;
  /** See {@link Channel.outlast}. */
  outlastsRefusals?: boolean;
  /** Gets each failure that is repeated, in place of the log of calls. */
  onFailure?: (error: KeldaError) => void;
}

export function addresses(servers: ConnectionOptions["servers"]): string[] {
  const list = [servers].flat().join(",").split(/[,\n]/);
  // `trim` also removes a byte order mark.
  return list.map((address) => address.trim()).filter(Boolean);
}

/** Makes calls on a cluster, and repeats them while that may help. */
export class Channel {
  readonly scope = new Scope();
  readonly nodes: Nodes;
  readonly #token: ConnectionOptions["token"];
  readonly timeoutMs: number;
  /** How long a following reader or a watch may be without a stream, after its first one. */
  readonly followTimeoutMs: number;
  /** Only the default timeout waits for a slow link. */
  readonly hasDefaultTimeout: boolean;
  readonly #mayRenew: boolean;
  readonly #log: Log;
  readonly #pace = { quietUntil: 0 };

  constructor(
    nodes: Node[],
    options: Omit<ConnectionOptions, "servers"> & { hasCertificate?: boolean },
    readonly logger: Logger = console,
  ) {
    this.nodes = new Nodes(nodes, this.scope);
    this.#token = options.token;
    this.timeoutMs = options.timeoutMs ?? TIMEOUT_MS;
    this.followTimeoutMs = options.timeoutMs ?? Number.POSITIVE_INFINITY;
    this.hasDefaultTimeout = options.timeoutMs === undefined;
    this.#mayRenew = typeof options.token === "function" || options.hasCertificate === true;
    this.#log = new Log(logger, "a call");
  }

  close(): void {
    this.scope.abort(new KeldaError("CANCELLED", "the client is closed"));
  }

  /** Makes a call that is safe to repeat. */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: CallOptions = {},
    onDoubt?: () => void,
  ): Promise<MessageShape<O>> {
    return this.#unary(method, request, options, { onDoubt });
  }

  /** Makes a call that is repeated only if it certainly had no effect. */
  callOnce<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: CallOptions = {},
  ): Promise<MessageShape<O>> {
    return this.#unary(method, request, options, { once: true });
  }

  /**
   * Makes an outage of a refusal that can end while the program runs: a grant can come back, and
   * credentials can be renewed. A program that has set a timeout gets the refusal.
   */
  outlast(error: unknown): unknown {
    if (!isRefusal(error) || error.retryable || Number.isFinite(this.followTimeoutMs)) return error;
    if (error.code === "UNAUTHENTICATED" && !this.#mayRenew) return error;
    const retryAfterMs = Math.max(error.retryAfterMs ?? 0, REFUSAL_PAUSE_MS);
    return new KeldaError(error.code, error.message, { ...error, retryable: true, retryAfterMs });
  }

  /** Repeats `attempt` until it succeeds, fails for good, or the time is up. */
  async persist<T>(
    attempt: (call: Call, leftMs: number) => Promise<T>,
    { scope, backoff = new Backoff(), ...how }: Persistence,
  ): Promise<T> {
    const { once, onDoubt, onFailure, outlastsRefusals, timeoutMs = this.timeoutMs } = how;
    const isDefault = how.timeoutMs === undefined && this.hasDefaultTimeout;
    const deadline = performance.now() + timeoutMs;
    const limit = new Scope(scope);
    let last: KeldaError | undefined;
    let call: Call | undefined;
    const wait = new Wait(this.#log, this.#pace);
    const late = () => (!call && last ? last : timedOut(timeoutMs, last));
    const since = () =>
      (call?.movedAt ?? Number.NEGATIVE_INFINITY) + SLOW_CALL_GRACE_MS - timeoutMs;
    limit.abortAfter(timeoutMs, late, isDefault ? since : undefined);
    try {
      for (;;) {
        try {
          limit.throwIfAborted();
          const headers = await limit.race(authorization(this.#token, false));
          // A call that has one chance goes to a node that has just answered.
          const choice = once ? this.nodes.firstToAnswer(headers) : this.nodes.next(headers);
          const node = await limit.race(choice);
          call = new Call(new Scope(scope), this.nodes, node, this.#token, headers);
          const leftMs = isDefault ? SLOW_CALL_MS_MAX : deadline - performance.now();
          const result = await limit.race(attempt(call, leftMs));
          wait.end();
          return result;
        } catch (thrown) {
          const error = outlastsRefusals && !limit.aborted ? this.outlast(thrown) : thrown;
          call?.scope.abort(error);
          if (limit.aborted || !KeldaError.is(error) || !error.retryable) throw error;
          if (once && call && !hadNoEffect(error)) throw error;
          if (performance.now() + (error.retryAfterMs ?? 0) >= deadline) throw error;
          if (call && !hadNoEffect(error)) onDoubt?.();
          call = undefined;
          last = error;
          if (onFailure) onFailure(error);
          else wait.note(error);
          await limit.sleep(backoff.next(error.retryAfterMs));
        }
      }
    } finally {
      limit.abort();
    }
  }

  /** Waits before a broken stream is opened again. Throws its error if that cannot help in time. */
  async pause(
    error: unknown,
    { scope, backoff, timeoutMs = this.timeoutMs, onFailure }: Persistence & { backoff: Backoff },
  ) {
    scope.throwIfAborted();
    if (!KeldaError.is(error) || !error.retryable) throw error;
    if ((error.retryAfterMs ?? 0) >= timeoutMs) throw error;
    onFailure?.(error);
    await scope.sleep(backoff.next(error.retryAfterMs));
  }

  async #unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: CallOptions,
    how: Pick<Persistence, "once" | "onDoubt">,
  ): Promise<MessageShape<O>> {
    const { signal, timeoutMs } = checked("the options of a call", options, CALL_RULES);
    const message = checkedMessage(method.input, request) as MessageInitShape<I>;
    const scope = new Scope(this.scope, signal);
    const attempt = (call: Call, leftMs: number) => call.unary(method, message, leftMs);
    return this.persist(attempt, { scope, timeoutMs, ...how }).finally(() => scope.abort());
  }
}

function timedOut(timeoutMs: number, cause: KeldaError | undefined): KeldaError {
  return new KeldaError("DEADLINE_EXCEEDED", `no answer within ${timeoutMs} ms`, { cause });
}
