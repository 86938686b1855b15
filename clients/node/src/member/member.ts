import { KeldaError } from "../errors.js";
import { Backoff } from "../net/backoff.js";
import type { Call } from "../net/call.js";
import type { Channel } from "../net/channel.js";
import { blamesNode } from "../net/failures.js";
import type { Node } from "../net/nodes.js";
import { Scope } from "../net/scope.js";
import { Tracing } from "../tracing.js";
import type { Job } from "./backlog.js";
import { Link } from "./link.js";
import type { Handler, MemberOptions } from "./options.js";
import { type Failure, Session } from "./session.js";

/** Handlers may block the event loop so long. Then it gets a rest, to send and to receive. */
const BLOCKED_MS_MAX = 20;
const REST_MS = 2;

/**
 * A member of a consumer group, which gives records to a handler.
 *
 * It sends heartbeats, extends the leases of the records that it holds, and gives up a revoked
 * partition after the running handler and its commit. It resumes a broken stream by itself. Delivery
 * is at least once; a resumed session repeats no record.
 */
export class Member implements AsyncDisposable {
  readonly #channel: Channel;
  readonly #options: MemberOptions;
  readonly #session: Session;
  readonly #scope: Scope;
  readonly #onEnd: () => void;
  readonly #backoff = new Backoff();
  readonly #handlers = new Set<Promise<void>>();
  #handle!: (job: Job) => unknown;
  #link: Link | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #immediate: ReturnType<typeof setImmediate> | undefined;
  #run: Promise<void> | undefined;
  /** No handler starts before this time. */
  #restUntil = 0;
  /** The last node that has asked the member to stay away. */
  #avoided: { node: Node; until: number } | undefined;
  /** It has stopped, and only confirms are missing. */
  #hasDeadline = false;
  /** All verdicts are confirmed. If leaving fails now, the session timeout removes the member. */
  #isLeaving = false;

  /** @internal The member calls `onEnd` after its last handler. */
  constructor(channel: Channel, options: MemberOptions, onEnd: () => void) {
    this.#session = new Session(options);
    this.#channel = channel;
    this.#scope = new Scope(channel.scope);
    this.#options = options;
    this.#onEnd = onEnd;
  }

  /**
   * Joins, and gives records to `handler` until the member is closed or `signal` aborts. Both end it
   * gracefully, without an error. A member runs once.
   *
   * A lease is extended for as long as its handler runs, so give a handler that can hang a timeout.
   * While a handler blocks the event loop, no heartbeat and no extension is sent. If one call blocks
   * for half of the session timeout or of the lease, its record may come again.
   *
   * @throws KeldaError a final error, such as GROUP_MISMATCH or MEMBER_FENCED; the last error if no
   * node has given it a stream within the client's timeout; DEADLINE_EXCEEDED if the last confirms
   * take that long. In a log, it also throws whatever the handler has thrown. No handler runs any
   * more by then.
   */
  async run(
    handler: Handler,
    { signal }: { signal?: AbortSignal | undefined } = {},
  ): Promise<void> {
    if (this.#run) throw new KeldaError("FAILED_PRECONDITION", "a member runs only once");
    const stop = new Scope(undefined, signal);
    stop.onAbort(() => this.#stop());
    this.#run = this.#live(handler).finally(() => stop.abort());
    return this.#run;
  }

  /**
   * Starts no more handlers, waits for the running ones and for the broker's confirms, and leaves.
   * Errors go to the caller of {@link Member.run}. A handler must not wait for it.
   */
  async close(): Promise<void> {
    this.#stop();
    await this.#run?.catch(() => {});
    this.#onEnd();
  }

  /** Calls {@link Member.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #stop(): void {
    this.#session.stop();
    // Not on this stack: the caller may be a handler.
    this.#schedule();
  }

  async #live(handler: Handler): Promise<void> {
    const tracing = await Tracing.load();
    this.#handle = ({ record, attempt }) => {
      const handle = () => handler(record, { attempt });
      return tracing ? tracing.process(this.#options.group, record, handle) : handle();
    };
    try {
      while (!this.#session.isFinished) await this.#serve();
    } catch (error) {
      if (!this.#isLeaving) this.#session.failure ??= { error };
    }
    this.#scope.abort();
    await Promise.all(this.#handlers);
    // This ends the timer, and tells the last notices.
    this.#advance();
    this.#onEnd();
    if (this.#session.failure) throw this.#session.failure.error;
  }

  /** Opens a stream and uses it until it breaks. It returns when it is time for the next one. */
  async #serve(): Promise<void> {
    const persistence = { scope: this.#scope, backoff: this.#backoff };
    const link = await this.#channel.persist((call) => this.#open(call), persistence);
    let drainMs = 0;
    try {
      this.#link = link;
      for (let message = link.stream.first; ; message = await link.next()) {
        const { event } = message;
        if (event.case === "drain") drainMs = Number(event.value.retryAfterMs);
        else if (event.case !== "welcome" && event.case !== "assign") this.#backoff.reset();
        this.#session.take(message, performance.now());
        this.#schedule();
      }
    } catch (error) {
      this.#link = undefined;
      this.#scope.throwIfAborted();
      if (this.#isLeaving || !KeldaError.is(error) || !error.retryable) throw error;
      this.#session.notices.push({ type: "disconnected", error });
      this.#advance();
      const until = performance.now() + Math.max(drainMs, error.retryAfterMs ?? 0);
      this.#avoided = { node: link.stream.call.node, until };
      // The session runs out meanwhile, and the next node has not asked for a pause.
      if (blamesNode(error)) await this.#scope.sleep(this.#backoff.next());
      else await this.#channel.pause(error, persistence);
    }
  }

  async #open(call: Call): Promise<Link> {
    const leftMs = this.#avoided?.node === call.node ? this.#avoided.until - performance.now() : 0;
    if (leftMs > 0) await call.scope.sleep(leftMs);
    return Link.open(call, this.#session.hello);
  }

  /** A turn of the event loop between handlers lets messages and heartbeats through. */
  #schedule(): void {
    this.#immediate ??= setImmediate(() => {
      this.#immediate = undefined;
      this.#advance();
    });
  }

  /** Does all that needs no waiting, and sets the timer for the rest. */
  #advance(): void {
    clearTimeout(this.#timer);
    const session = this.#session;
    try {
      for (const notice of session.notices.splice(0)) this.#options.onNotice?.(notice);
    } catch (error) {
      session.failure ??= { error };
      session.stop();
    }
    if (this.#isLeaving || this.#scope.aborted) return;
    const link = this.#link;
    if (link) this.#work(link);
    if (session.isFinished) {
      this.#isLeaving = true;
      clearTimeout(this.#timer);
      if (link) link.leave();
      else this.#scope.abort();
    } else if (session.isIdle && !this.#hasDeadline) {
      this.#hasDeadline = true;
      const { timeoutMs } = this.#channel;
      const message = `no confirm within ${timeoutMs} ms, so records may come again`;
      this.#scope.abortAfter(timeoutMs, () => new KeldaError("DEADLINE_EXCEEDED", message));
    }
  }

  #work(link: Link): void {
    const session = this.#session;
    const start = performance.now();
    let now = start;
    session.tick(now);
    while (now >= this.#restUntil && link.isAlive(now)) {
      const job = session.start();
      if (!job) break;
      const running = this.#process(job).then(() => void this.#handlers.delete(running));
      this.#handlers.add(running);
      now = performance.now();
      if (now - start > BLOCKED_MS_MAX) this.#restUntil = now + REST_MS;
    }
    link.send(now, () => session.message());
    const wakeAt = Math.min(link.heartbeatAt, session.wakeAt());
    const delayMs = now < this.#restUntil ? REST_MS : wakeAt - now;
    // Timers come before I/O, so one that is due at once would leave the event loop no turn.
    this.#timer = setTimeout(() => this.#schedule(), Math.max(Math.ceil(delayMs), 1));
  }

  async #process(job: Job): Promise<void> {
    let failure: Failure | undefined;
    try {
      await this.#handle(job);
    } catch (error) {
      failure = { error };
    }
    this.#session.finish(job, failure);
    this.#schedule();
  }
}
