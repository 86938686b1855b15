import { randomUUID } from "node:crypto";
import type { Compression } from "../batch/codec.js";
import { KeldaError, messageOf, protocolError } from "../errors.js";
import type { ProduceAck, ProduceUpdate } from "../gen/kelda/v1/produce_service_pb.js";
import type { Log } from "../log.js";
import { Backoff } from "../net/backoff.js";
import type { Call } from "../net/call.js";
import type { Channel } from "../net/channel.js";
import { Patience } from "../net/patience.js";
import { isCut } from "../net/proxies.js";
import { Deferred, type Scope, TIMER_MS_MAX } from "../net/scope.js";
import { QuotaWait, Wait } from "../net/wait.js";
import { type Hello, type Link, openLink, type TopicShape } from "./link.js";
import type { Outbox } from "./outbox.js";
import { Throughput } from "./throughput.js";

/** A stream that owes acks and says nothing for so long is given up. */
const SILENCE_MS_MAX = 10_000;
/** A batch that so many streams could not carry alone exceeds the limit of a proxy. */
const CUTS_MAX = 4;
/** A stream that has lived so long has worked, although a proxy may cut it for being idle. */
const LIVED_MS = 2000;
const GIVEN_UP = new KeldaError("ABORTED", "the session needs a new stream", { retryable: true });
/** The broker repeats its notice of a quota at least once a second, and tells the time only in an ack. */
const THROTTLE_NOTICE_MS = 500;
const SESSION_LOST = ["PRODUCER_FENCED", "SESSION_NOT_OWNED"];
/** In an ack, these reasons concern the whole producer. */
const REFUSALS = [...SESSION_LOST, "UNKNOWN_TOPIC", "TOPIC_REPLACED"];

export interface SenderParts {
  channel: Channel;
  /** Aborting it stops the sender, and fails all that is left with the reason. */
  scope: Scope;
  outbox: Outbox;
  hello: Hello;
  compression: Compression;
  log: Log;
  /** Is called whenever the outbox may have more room. */
  onRoom(): void;
  /** Is called for each update, and for each stream after the first. */
  onShape(shape: TopicShape): void;
  /** Is called for each refusal, after the records of the outbox have failed. */
  onRefusal(error: KeldaError): void;
}

/** Moves the batches of an outbox over one stream after another. */
export class Sender {
  readonly #backoff = new Backoff();
  readonly #patience = new Patience();
  readonly #throughput = new Throughput();
  readonly #wait: Wait;
  readonly #quotaWait: QuotaWait;
  #link: Link | undefined;
  /** While the broker refuses the producer, a send resolves it to get the next attempt. */
  #retry: Deferred | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isPumpQueued = false;
  /** Why the last attempt has failed, unless something was acknowledged since. */
  #failure: KeldaError | undefined;
  /** The broker has asked for no attempt before this time. */
  #pausedUntil = 0;

  constructor(
    private readonly parts: SenderParts,
    first: Link,
  ) {
    const { scope, outbox, log } = parts;
    this.#wait = new Wait(log);
    this.#quotaWait = new QuotaWait(log);
    // Only the timer keeps the process alive, and it runs only while there are records.
    scope.isBackground = true;
    outbox.passing = this.#throughput;
    outbox.onWatch = () => void this.#timer?.ref();
    scope.onAbort((reason) => {
      clearTimeout(this.#timer);
      outbox.failAll(asKeldaError(reason));
    });
    this.#run(first).catch((error) => scope.abort(asKeldaError(error)));
  }

  /** It has no stream, and the outbox must take no record until {@link Sender.retry} has had effect. */
  get isRefused(): boolean {
    return this.#retry !== undefined;
  }

  /** Makes one attempt after a refusal, unless one is under way. */
  retry(): void {
    this.#retry?.resolve();
  }

  /** Looks at the outbox after the caller's present run of records. */
  wake(): void {
    if (this.#isPumpQueued) return;
    this.#isPumpQueued = true;
    queueMicrotask(() => {
      this.#isPumpQueued = false;
      this.#pump();
    });
  }

  async #run(first: Link): Promise<never> {
    for (let error = await this.#serve(first); ;) {
      this.parts.scope.throwIfAborted();
      const next = error.retryable ? this.#resume(error) : this.#outlast(error);
      error = await next.then((link) => this.#serve(link), asKeldaError);
    }
  }

  /** Returns the next stream after an error that may pass. */
  async #resume(error: KeldaError): Promise<Link> {
    // The records that wait for the attempt after a refusal now wait in the outbox.
    this.#retry = undefined;
    if (error !== GIVEN_UP) this.#note(error);
    await this.parts.scope.sleep(this.#backoff.next(error.retryAfterMs));
    const link = await this.#reopen();
    // Otherwise only an ack ends the wait.
    if (this.parts.outbox.bytes === 0) this.#wait.end();
    this.parts.onShape(link);
    return link;
  }

  /** Fails all records, and makes one attempt when a send asks for it. */
  async #outlast(error: KeldaError): Promise<Link> {
    const { channel, scope, outbox, hello, log } = this.parts;
    log.write("warn", "refused", `refused, and tries again with its next record: ${error.message}`);
    if (SESSION_LOST.includes(error.reason ?? "")) hello.sessionId = randomUUID();
    this.#failure = undefined;
    this.#pausedUntil = 0;
    this.#retry = new Deferred();
    outbox.failAll(error);
    this.parts.onRefusal(error);
    this.wake();
    await scope.race(this.#retry.promise);
    // No record is left that was meant for the old topic.
    const fresh = { ...hello, sessionEpoch: outbox.epoch, topicId: undefined };
    const onFailure = (failure: KeldaError) => {
      throw failure;
    };
    const attempt = { scope, timeoutMs: SILENCE_MS_MAX, onFailure };
    const link = await channel.persist((call) => openLink(call, fresh), attempt);
    hello.topicId = link.topicId;
    this.parts.onShape(link);
    this.#retry = undefined;
    return link;
  }

  #throttled(waitedMs: number): void {
    this.parts.outbox.renew(performance.now());
    this.#quotaWait.note(waitedMs);
  }

  /** An idle producer needs a stream too, or it would place its next keys by an old count. */
  #reopen(): Promise<Link> {
    const { channel, scope, outbox, hello } = this.parts;
    const open = (call: Call) => openLink(call, { ...hello, sessionEpoch: outbox.epoch });
    const onFailure = (error: KeldaError) => this.#note(error);
    // The delivery timeouts are the only limit.
    const timeoutMs = Number.POSITIVE_INFINITY;
    return channel.persist(open, { scope, timeoutMs, backoff: this.#backoff, onFailure });
  }

  /** Uses a stream until it fails. */
  async #serve(link: Link): Promise<KeldaError> {
    const { outbox } = this.parts;
    const start = performance.now();
    this.#link = link;
    this.#throughput.connect();
    try {
      for (;;) {
        this.#pump();
        const { message } = await link.stream.next();
        if (message.case === "throttled") this.#throttled(THROTTLE_NOTICE_MS);
        if (message.case === "ack") this.#take(message.value);
        if (message.case === "update") this.#update(message.value);
      }
    } catch (thrown) {
      const error = asKeldaError(thrown);
      link.stream.call.fail(error);
      this.#link = undefined;
      if (outbox.bytes === 0 && performance.now() > start + LIVED_MS) this.#backoff.reset();
      if (isCut(error)) this.#noteCut(error);
      outbox.restart();
      this.#timer?.ref();
      return error;
    }
  }

  /** Makes the next stream send less, so that an ack comes before the proxy's limit. */
  #noteCut({ code, message, cause }: KeldaError): void {
    const { outbox } = this.parts;
    const [first] = outbox.flying;
    if (!first) return;
    const isAlone = outbox.inFlight === 1 && this.#throughput.ackedBytes === 0;
    this.#throughput.cut();
    const [correlationId, batch] = first;
    if (isAlone && batch.writer.size > this.#throughput.batchBytes && ++batch.cuts >= CUTS_MAX) {
      outbox.refuse(correlationId, new KeldaError(code, message, { cause, retryable: false }));
    }
  }

  #update({ limits, partitionCount }: ProduceUpdate): void {
    if (!limits || partitionCount < 1) throw protocolError("an update lacks limits or partitions");
    this.parts.onShape({ limits, partitionCount });
  }

  #take({ correlationId, result, throttledMs, invalidRecords }: ProduceAck): void {
    const { outbox } = this.parts;
    if (throttledMs > 0n) this.#throttled(Number(throttledMs));
    if (result.case === "error") {
      const error = KeldaError.fromStatus(result.value);
      if (REFUSALS.includes(error.reason ?? "")) {
        outbox.discount(correlationId);
        throw error;
      }
      if (!outbox.refuse(correlationId, error, invalidRecords)) return;
      throw new KeldaError(error.code, error.message, { ...error, retryable: true });
    }
    const baseOffset = result.value?.partitions[0]?.baseOffset;
    if (baseOffset === undefined) throw protocolError("an ack has no offset");
    const now = performance.now();
    this.#throughput.ack(outbox.flying.get(correlationId)?.writer.size ?? 0, now);
    outbox.acknowledge(correlationId, baseOffset, now);
    this.#backoff.reset();
    this.#wait.end();
    this.#failure = undefined;
  }

  #note(error: KeldaError): void {
    this.#wait.note(error);
    this.#failure = error;
    this.#pausedUntil = performance.now() + (error.retryAfterMs ?? 0);
    this.#tick();
  }

  /** Batches that cannot outlast the pause that the broker asks for fail at once. */
  #tick(): void {
    const error = this.#failure;
    if (error && performance.now() < this.#pausedUntil) {
      this.parts.outbox.expire(this.#pausedUntil, () => error);
    }
    this.#pump();
  }

  /** Does all that needs no waiting, and sets the timer for the rest. */
  #pump(): void {
    const { scope, outbox, onRoom } = this.parts;
    if (scope.aborted) return;
    const now = performance.now();
    const hasLostSome = outbox.expire(now, () => this.#late());
    if (this.#link && (hasLostSome || this.#link.epoch !== outbox.epoch)) {
      this.#link.stream.call.fail(GIVEN_UP);
      this.#link = undefined;
    }
    onRoom();
    if (this.#link) this.#feed(this.#link, now);
    clearTimeout(this.#timer);
    if (outbox.bytes === 0) return;
    const wakeAt = outbox.wakeAt(this.#link?.window ?? 0);
    const delayMs = wakeAt <= this.#pausedUntil ? 0 : Math.ceil(wakeAt - now);
    this.#timer = setTimeout(() => this.#tick(), Math.min(Math.max(delayMs, 1), TIMER_MS_MAX));
    // The end of the program cuts a linger short that nobody waits for.
    const isLingering = this.#link && outbox.inFlight === 0;
    if (isLingering && outbox.batches().every((batch) => batch.watched.length === 0))
      this.#timer.unref();
  }

  #feed({ stream, requests, window }: Link, now: number): void {
    const { outbox, compression } = this.parts;
    for (let next = outbox.next(window, now); next; next = outbox.next(window, now)) {
      const [correlationId, batch] = next;
      const { partition, sequence } = batch;
      const payload = { case: "batch", value: batch.packed(compression) } as const;
      const value = { correlationId, partition, sequence, payload };
      requests.push({ message: { case: "append", value } });
    }
    if (outbox.inFlight > 0) {
      stream.call.expect(SILENCE_MS_MAX, this.#patience);
      // The link has lately carried as much as a smaller batch, so that cannot explain a silence.
      stream.call.doubt(() =>
        [...outbox.flying.values()].some((it) => it.writer.size > this.#throughput.bytes),
      );
    }
  }

  #late(): KeldaError {
    const cause = this.#failure;
    const late = `no ack within ${this.parts.outbox.options.deliveryTimeoutMs} ms`;
    return new KeldaError("DEADLINE_EXCEEDED", cause ? `${late}: ${cause.message}` : late, {
      cause,
    });
  }
}

function asKeldaError(cause: unknown): KeldaError {
  return KeldaError.is(cause) ? cause : new KeldaError("INTERNAL", messageOf(cause), { cause });
}
