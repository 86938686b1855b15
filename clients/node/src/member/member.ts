import {
  check,
  checked,
  FUNCTION,
  SIGNAL,
  strictlyChecked,
  unsetIn,
  whole,
} from "../check/options.js";
import { invalid, KeldaError } from "../errors.js";
import { Log, type Logger } from "../log.js";
import type { Channel } from "../net/channel.js";
import { Deferred, Scope } from "../net/scope.js";
import { Tracing } from "../tracing.js";
import { encodeOutputs, Output } from "../transaction.js";
import type { Claims } from "./backlog.js";
import { isAwaitedBy, newCaller } from "./caller.js";
import type { BatchHandler, BatchTransformer, Handler, Transformer } from "./handler.js";
import type { Link } from "./link.js";
import { Membership } from "./membership.js";
import { NoticeLog } from "./notices.js";
import type { BatchOptions, MemberOptions, RunOptions } from "./options.js";
import { Session } from "./session.js";
import { OPTION_NAMES } from "./settings.js";
import type { Task } from "./task.js";
import { Watched } from "./watched.js";

/** Handlers may block the event loop so long. Then it gets a rest, to send and to receive. */
const BLOCKED_MS_MAX = 20;
const REST_MS = 2;
/** A close that waits so long for handlers says so in the log. */
const SLOW_CLOSE_MS = 5000;

/** A lost partition or lease may go to another member of this process, which must wait too. */
const claims: Claims = new Map();

type Handle = (task: Task) => unknown;

/**
 * A member of a consumer group, which gives records to a handler.
 *
 * It sends heartbeats, extends the leases of the records that it holds, and gives up a revoked
 * partition after the running handler and its commit. Once it has joined, it outlasts any outage.
 * Unless it or its client has a timeout, it also waits for a removed grant and for new credentials.
 * Delivery is at least once; a resumed session repeats no record that is done.
 */
export class Member implements AsyncDisposable {
  /** @internal */
  readonly caller = newCaller();
  readonly #timeoutMs: number;
  /** The options that it was not given. A run must not seem to set them. */
  readonly #unset: string[];
  readonly #session: Session;
  readonly #membership: Membership;
  readonly #log: NoticeLog;
  readonly #onEnd: () => void;
  /** It has stopped, and its last handler and callback have ended. */
  readonly #idle = new Deferred();
  #handle!: Handle;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #slowClose: ReturnType<typeof setTimeout> | undefined;
  #immediate: ReturnType<typeof setImmediate> | undefined;
  #run: Watched<void> | undefined;
  /** No handler starts before this time. */
  #restUntil = 0;

  /** @internal The member calls `onEnd` when a close has nothing left to wait for or to throw. */
  constructor(channel: Channel, options: MemberOptions, logger: Logger, onEnd: () => void) {
    const cluster = channel.nodes.all
      .map(({ address }) => address)
      .sort()
      .join();
    this.#session = new Session(options, cluster, claims);
    this.#unset = unsetIn(options, OPTION_NAMES);
    this.#log = new NoticeLog(new Log(logger, `member of ${options.group}`), options.group);
    this.#membership = new Membership(channel, this.#session, this.#log, () => this.#schedule());
    this.#timeoutMs = channel.timeoutMs;
    this.#onEnd = onEnd;
  }

  /**
   * Joins, and gives records to `handler` until the member is closed or `signal` aborts. Both end it
   * gracefully, without an error. A member runs once. If the handler returns an {@link Output}, the
   * member ends without an ack: use {@link Member.transform}. Any other result is ignored.
   *
   * While a handler blocks the event loop, no heartbeat and no extension is sent. If one call blocks
   * for half of the session timeout or of the lease, its record may come again.
   *
   * @throws KeldaError a final error, such as GROUP_MISMATCH or MEMBER_FENCED; the last error if its
   * first join takes longer than the client's timeout; DEADLINE_EXCEEDED if the last confirms take
   * that long. In a log, it also throws whatever the handler has thrown. No handler runs any more by
   * then.
   */
  run(handler: Handler, options: RunOptions = {}): Promise<void> {
    return this.#runEach(handler, options, false);
  }

  /** As {@link Member.run}, but the handler gets the records that are at hand, without a wait for more. */
  runBatches(handler: BatchHandler, options: BatchOptions = {}): Promise<void> {
    return this.#runBatches(handler, options, false);
  }

  /**
   * As {@link Member.run}, for a handler that returns its outputs. The member appends them in one
   * transaction with the ack or the commit of the record, so they are stored exactly once. The handler
   * itself may still run more than once. Its outputs have at most 16 MiB.
   *
   * The next handlers run meanwhile, and share the next transaction. If the broker refuses an output,
   * such as for its schema or an unknown topic, only its record fails. The member waits out an outage
   * or a missing grant as it does for its stream.
   *
   * @throws KeldaError also UNIMPLEMENTED until all nodes have transactions.
   */
  transform(handler: Transformer, options: RunOptions = {}): Promise<void> {
    return this.#runEach(handler, options, true);
  }

  /** As {@link Member.transform}, with the batches of {@link Member.runBatches}. */
  transformBatches(handler: BatchTransformer, options: BatchOptions = {}): Promise<void> {
    return this.#runBatches(handler, options, true);
  }

  #runEach(handler: Handler, options: RunOptions, transforms: boolean): Promise<void> {
    return this.#begin(() => {
      check("the handler", handler, FUNCTION);
      const { signal } = checked(
        "the options of a run",
        options,
        { signal: SIGNAL },
        () => this.#unset,
      );
      return this.#live((task) => handler(task.jobs[0].record, task.context()), transforms, signal);
    });
  }

  #runBatches(handler: BatchHandler, options: BatchOptions, transforms: boolean): Promise<void> {
    return this.#begin(() => {
      check("the handler", handler, FUNCTION);
      const rules = { signal: SIGNAL, batchRecords: whole(1, 10_000) };
      const { signal, batchRecords = 100 } = strictlyChecked(
        "the options of a run",
        options,
        rules,
      );
      this.#session.work.batchRecords = batchRecords;
      return this.#live(
        (task) => handler(recordsOf(task), task.batchContext()),
        transforms,
        signal,
      );
    });
  }

  /**
   * Starts no more handlers, signals the running ones, waits for them and for the broker's confirms,
   * and leaves. For one of its own handlers or callbacks that awaits it, it returns once the close has
   * begun; {@link Member.run} then tells of the end.
   *
   * @throws the error of {@link Member.run}, if nobody has awaited or caught that.
   */
  async close(): Promise<void> {
    this.#beginClose();
    if (this.#run && (await isAwaitedBy([this.caller], this.#idle.promise))) return;
    await this.closeWithClient();
  }

  /** @internal As {@link Member.close}, but it waits for all handlers. */
  async closeWithClient(): Promise<void> {
    this.#beginClose();
    try {
      await this.#run?.claim();
    } finally {
      this.#onEnd();
    }
  }

  /** Calls {@link Member.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** An async function would hide whether the caller watches the result. */
  #begin(live: () => Promise<void>): Promise<void> {
    try {
      if (this.#run) throw new KeldaError("FAILED_PRECONDITION", "a member runs only once");
      const life = live();
      this.#run = new Watched<void>((resolve) => resolve(life));
      return this.#run;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #beginClose(): void {
    this.#stop();
    if (!this.#run || this.#slowClose) return;
    this.#slowClose = setTimeout(() => this.#log.slowClose(), SLOW_CLOSE_MS);
    void this.#idle.promise.then(() => clearTimeout(this.#slowClose));
  }

  #stop(): void {
    this.#session.work.stop();
    // Not on this stack: the caller may be a handler.
    this.#schedule();
  }

  async #live(call: Handle, transforms: boolean, signal: AbortSignal | undefined): Promise<void> {
    const { work, settings } = this.#session;
    const stop = new Scope(undefined, signal);
    stop.onAbort(() => this.#stop());
    const tracing = await Tracing.load();
    const handle = async (task: Task) => {
      const returned = await call(task);
      if (transforms) task.outputs = encodeOutputs(returned as Output[], tracing);
      else this.#refuseOutputs(returned);
    };
    this.#handle = (task) => tracing.process(settings.group, recordsOf(task), () => handle(task));
    const message = `no confirm within ${this.#timeoutMs} ms, so records may come again`;
    const late = () => new KeldaError("DEADLINE_EXCEEDED", message);
    void this.#idle.promise.then(() => this.#membership.scope.abortAfter(this.#timeoutMs, late));
    try {
      if (!work.isStopped) await this.#membership.run();
    } catch (error) {
      work.loseSession(performance.now());
      work.abandonResults({ error });
    }
    stop.abort();
    // This tells the last notices. A hung handler must not keep the end out of the log.
    this.#advance();
    this.#log.end(work.failure);
    await this.#idle.promise;
    if (!work.failure || this.#run?.isWatched) this.#onEnd();
    if (work.failure) throw work.failure.error;
  }

  /** The handler would lose the outputs of every record, so the member ends at no cost of an attempt. */
  #refuseOutputs(returned: unknown): void {
    const all = Array.isArray(returned) ? returned : [returned];
    if (all.some((it) => it instanceof Output)) {
      const error = invalid("the handler returns outputs, which run cannot store: use transform");
      this.#session.work.stop({ error });
      throw error;
    }
    // Only a warning: a program of an earlier release may return such an object by chance.
    if (all[0]?.topic && all[0].record) this.#log.ignoredOutputs();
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
    const { link, isLeaving, scope } = this.#membership;
    session.review(performance.now());
    this.#notify();
    const callback = session.work.handovers.start();
    if (callback) void this.#callBack(callback);
    if (session.work.isIdle) this.#idle.resolve();
    if (isLeaving || scope.aborted) return;
    const transaction = session.work.results.seal(session.hello);
    if (transaction) void this.#membership.transact(transaction);
    const wakeAt = Math.min(
      link ? this.#work(link) : Number.POSITIVE_INFINITY,
      session.work.reviewAt,
    );
    if (session.isFinished) {
      this.#membership.leave();
    } else if (Number.isFinite(wakeAt)) {
      // Timers come before I/O, so one that is due at once would leave the event loop no turn.
      const delayMs = Math.max(Math.ceil(wakeAt - performance.now()), 1);
      this.#timer = setTimeout(() => this.#schedule(), delayMs);
    }
  }

  #notify(): void {
    const { notices, settings, work } = this.#session;
    for (const notice of notices.splice(0)) {
      try {
        this.#log.write(notice);
        settings.onNotice?.(notice);
      } catch (error) {
        work.stop({ error });
      }
    }
  }

  /** Starts handlers and sends messages. Returns when to do so again. */
  #work(link: Link): number {
    const session = this.#session;
    const start = performance.now();
    let now = start;
    session.tick(now);
    while (now >= this.#restUntil && link.isAlive(now)) {
      const task = session.work.start(now);
      if (!task) break;
      void this.#process(task);
      now = performance.now();
      if (now - start > BLOCKED_MS_MAX) this.#restUntil = now + REST_MS;
    }
    link.send(now, () => session.message());
    return now < this.#restUntil ? this.#restUntil : Math.min(link.heartbeatAt, session.wakeAt());
  }

  async #process(task: Task): Promise<void> {
    const failure = await this.caller(() => this.#handle(task));
    this.#session.work.finish(task, failure, performance.now());
    this.#schedule();
  }

  async #callBack(callback: () => unknown): Promise<void> {
    const failure = await this.caller(callback);
    this.#session.work.handovers.finish();
    if (failure) this.#session.work.stop(failure);
    this.#schedule();
  }
}

function recordsOf({ jobs }: Task) {
  return jobs.map((job) => job.record);
}
