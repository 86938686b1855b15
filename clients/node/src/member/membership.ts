import { KeldaError } from "../errors.js";
import type { TransactRequest } from "../gen/kelda/v1/transaction_service_pb.js";
import { Backoff } from "../net/backoff.js";
import type { Call } from "../net/call.js";
import type { Channel } from "../net/channel.js";
import { blamesNode, isStreamEnd } from "../net/failures.js";
import type { Node } from "../net/nodes.js";
import { Scope } from "../net/scope.js";
import { sendTransaction } from "../transaction.js";
import { Link } from "./link.js";
import type { NoticeLog } from "./notices.js";
import type { Session } from "./session.js";
import { warnOfMissing } from "./topics.js";

/** A member without a stream tries so long to leave. Then the session timeout removes it. */
const LEAVE_MS_MAX = 5000;
/** After a transaction that has failed with all its retries. */
const TRANSACTION_PAUSE_MS = 1000;

/** The streams of a member, from its first join until it has left. */
export class Membership {
  readonly scope: Scope;
  link: Link | undefined;
  /** All verdicts are confirmed, so no error matters any more. */
  isLeaving = false;
  readonly #backoff = new Backoff();
  #hasJoined = false;
  /** A hello is on its way, so the broker may know the member already. */
  #isGreeting = false;
  /** The last node that has asked the member to stay away. */
  #avoided: { node: Node; until: number } | undefined;

  constructor(
    private readonly channel: Channel,
    private readonly session: Session,
    private readonly log: NoticeLog,
    private readonly onChange: () => void,
  ) {
    this.scope = new Scope(channel.scope);
  }

  /** Opens one stream after another. It returns when the member has left, or throws a final error. */
  async run(): Promise<void> {
    const open = (call: Call) => this.#open(call);
    try {
      for (;;) await this.#serve(await this.channel.persist(open, this.#persistence));
    } catch (error) {
      if (!this.isLeaving) throw error;
    } finally {
      this.scope.abort();
    }
  }

  /** Sends a transaction, and gives its result to the session. It never throws. */
  async transact(request: TransactRequest): Promise<void> {
    const { work } = this.session;
    const call = new AbortController();
    const unwatch = this.scope.onAbort((reason) => call.abort(reason));
    try {
      while (!(await this.#commits(request, call.signal)))
        await this.scope.sleep(TRANSACTION_PAUSE_MS);
      work.transacted();
    } catch (error) {
      // Otherwise the member ends with the error of its stream.
      if (!this.scope.aborted) work.refused(error);
    }
    unwatch();
    this.onChange();
  }

  /** Returns false after an error that the member waits out. */
  async #commits(request: TransactRequest, signal: AbortSignal): Promise<boolean> {
    try {
      await sendTransaction(this.channel, request, { signal });
      return true;
    } catch (thrown) {
      const error = this.#persistence.outlastsRefusals ? this.channel.outlast(thrown) : thrown;
      if (!KeldaError.is(error) || !error.retryable || this.session.work.isStopped) throw thrown;
      this.log.delayed(error);
      return false;
    }
  }

  leave(): void {
    this.isLeaving = true;
    if (this.link) this.link.leave();
    else if (this.#hasJoined || this.#isGreeting) this.#hurry();
    else this.scope.abort();
  }

  #hurry(): void {
    this.scope.abortAfter(Math.min(LEAVE_MS_MAX, this.channel.timeoutMs), () => undefined);
  }

  get #persistence() {
    const isEndless = !Number.isFinite(this.session.settings.reconnectTimeoutMs);
    return {
      outlastsRefusals: this.#hasJoined && isEndless && !this.isLeaving,
      scope: this.scope,
      backoff: this.#backoff,
      timeoutMs: this.#hasJoined ? this.session.settings.reconnectTimeoutMs : undefined,
      onFailure: (error: KeldaError) => this.log.unreachable(error),
    };
  }

  async #open(call: Call): Promise<Link> {
    const leftMs = this.#avoided?.node === call.node ? this.#avoided.until - performance.now() : 0;
    if (leftMs > 0) await call.scope.sleep(leftMs);
    this.#isGreeting = true;
    try {
      return await Link.open(call, this.session.hello);
    } finally {
      this.#isGreeting = false;
    }
  }

  /** Uses a stream until it breaks. It returns when it is time for the next one. */
  async #serve(link: Link): Promise<void> {
    if (!this.#hasJoined) {
      void warnOfMissing(this.channel, this.scope, this.session, (it) => this.log.missing(it));
    }
    this.#hasJoined = true;
    this.link = link;
    if (this.isLeaving) link.leave();
    let drainMs = 0;
    try {
      for (let message = link.stream.first; ; message = await link.next()) {
        const { event } = message;
        if (event.case === "drain") drainMs = Number(event.value.retryAfterMs);
        else if (event.case !== "welcome" && event.case !== "assign") this.#backoff.reset();
        this.session.take(message, performance.now());
        this.onChange();
      }
    } catch (thrown) {
      const error = this.#persistence.outlastsRefusals ? this.channel.outlast(thrown) : thrown;
      this.link = undefined;
      this.scope.throwIfAborted();
      if (!KeldaError.is(error) || !error.retryable) throw error;
      if (this.isLeaving && isStreamEnd(error)) throw error;
      if (this.isLeaving) this.#hurry();
      this.session.disconnect(error, performance.now());
      this.onChange();
      const until = performance.now() + Math.max(drainMs, error.retryAfterMs ?? 0);
      this.#avoided = { node: link.stream.call.node, until };
      // The session runs out meanwhile, and the next node has not asked for a pause.
      if (blamesNode(error)) await this.scope.sleep(this.#backoff.next());
      else await this.channel.pause(error, { ...this.#persistence, onFailure: undefined });
    }
  }
}
