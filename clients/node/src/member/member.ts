import { KeldaError } from "../errors.js";
import { Backoff } from "../net/backoff.js";
import type { Call } from "../net/call.js";
import type { Channel } from "../net/channel.js";
import { blamesNode } from "../net/failures.js";
import { Scope } from "../net/scope.js";
import { Tracing } from "../tracing.js";
import type { Job } from "./backlog.js";
import { Link } from "./link.js";
import type { Handler, MemberOptions } from "./options.js";
import { type Failure, Session } from "./session.js";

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
  readonly #backoff = new Backoff();
  readonly #handlers = new Set<Promise<void>>();
  #handle!: (job: Job) => unknown;
  #link: Link | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #immediate: ReturnType<typeof setImmediate> | undefined;
  #run: Promise<void> | undefined;
  /** All verdicts are confirmed. If leaving fails now, the session timeout removes the member. */
  #isLeaving = false;

  /** @internal The member aborts `scope` when it has ended. */
  constructor(channel: Channel, scope: Scope, options: MemberOptions) {
    this.#channel = channel;
    this.#scope = scope;
    this.#options = options;
    this.#session = new Session(options);
  }

  /**
   * Joins, and gives records to `handler` until the member is closed or `signal` aborts. Both end it
   * gracefully, without an error. A member runs once.
   *
   * A lease is extended for as long as its handler runs, so give a handler that can hang a timeout.
   * A handler that blocks the event loop also blocks the heartbeats.
   *
   * @throws KeldaError a final error, such as GROUP_MISMATCH or MEMBER_FENCED; the last error if no
   * node has given it a stream within the client's timeout. In a log, it also throws whatever the
   * handler has thrown. No handler runs any more by then.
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
  }

  /** Calls {@link Member.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #stop(): void {
    this.#session.stop();
    this.#advance();
  }

  async #live(handler: Handler): Promise<void> {
    const tracing = await Tracing.load();
    this.#handle = ({ record, attempt }) => {
      const handle = () => handler(record, { attempt });
      return tracing ? tracing.process(this.#options.group, record, handle) : handle();
    };
    try {
      for (;;) await this.#serve();
    } catch (error) {
      if (!this.#isLeaving) throw error;
    } finally {
      this.#scope.abort();
      clearTimeout(this.#timer);
      await Promise.all(this.#handlers);
    }
    if (this.#session.failure) throw this.#session.failure.error;
  }

  /** Opens a stream and uses it until it breaks. It returns when it is time for the next one. */
  async #serve(): Promise<void> {
    const open = (call: Call) => Link.open(call, this.#session.hello);
    const link = await this.#channel.persist(open, { scope: this.#scope, backoff: this.#backoff });
    try {
      this.#link = link;
      for (let message = link.stream.first; ; message = await link.next()) {
        const { case: kind } = message.event;
        if (kind !== "welcome" && kind !== "assign") this.#backoff.reset();
        this.#session.take(message, performance.now());
        this.#schedule();
      }
    } catch (error) {
      this.#link = undefined;
      this.#scope.throwIfAborted();
      if (this.#isLeaving || !KeldaError.is(error) || !error.retryable) throw error;
      this.#session.notices.push({ type: "disconnected", error });
      this.#advance();
      // The session runs out meanwhile, and the next node has not asked for a pause.
      const movesOn = blamesNode(error) && this.#channel.nodes.all.length > 1;
      await this.#scope.sleep(this.#backoff.next(movesOn ? 0 : error.retryAfterMs));
    }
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
    if (!session.isFinished) return;
    this.#isLeaving = true;
    clearTimeout(this.#timer);
    if (link) link.leave();
    else this.#scope.abort();
  }

  #work(link: Link): void {
    const session = this.#session;
    const now = performance.now();
    session.tick(now);
    while (link.isAlive(now)) {
      const job = session.start();
      if (!job) break;
      const running = this.#process(job).then(() => void this.#handlers.delete(running));
      this.#handlers.add(running);
    }
    link.send(now, () => session.message());
    const delayMs = Math.min(link.heartbeatAt, session.wakeAt()) - now;
    this.#timer = setTimeout(() => this.#advance(), Math.max(Math.ceil(delayMs), 1));
  }

  async #process(job: Job): Promise<void> {
    let failure: Failure | undefined;
    try {
      // Not on this stack: the handler may call the member.
      await Promise.resolve(job).then(this.#handle);
    } catch (error) {
      failure = { error };
    }
    this.#session.finish(job, failure);
    this.#schedule();
  }
}
