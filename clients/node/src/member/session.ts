import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { atLeast, invalid, KeldaError, messageOf, protocolError, RejectError } from "../errors.js";
import { GroupMode, type GroupRecords, SettleAction } from "../gen/kelda/v1/group_pb.js";
import {
  type SubscribeAssign,
  SubscribeCommitSchema,
  type SubscribeConfirm,
  type SubscribeHello,
  SubscribeHelloSchema,
  type SubscribeRequest,
  type SubscribeRequestSchema,
  type SubscribeResponse,
  SubscribeSettleSchema,
  type SubscribeWelcome,
} from "../gen/kelda/v1/subscribe_pb.js";
import { startPosition } from "../position.js";
import { type ConsumedRecord, consumed } from "../record.js";
import { VERSION } from "../version.js";
import { Backlog, type Job, placeOf } from "./backlog.js";
import { Credits } from "./credits.js";
import { Leases } from "./leases.js";
import type { MemberOptions, Mode, Notice } from "./options.js";
import { Partitions } from "./partitions.js";

/** Most commits and settles on their way. Further verdicts gather meanwhile, for one message. */
const UNCONFIRMED_MAX = 4;

/** So many times a stopped member repeats a commit that the broker could not check. */
const LAST_REPEATS_MAX = 3;

const MODES: Record<Mode, GroupMode> = {
  log: GroupMode.LOG,
  queue: GroupMode.QUEUE,
  "queue-by-key": GroupMode.QUEUE_BY_KEY,
};

export type Request = MessageInitShape<typeof SubscribeRequestSchema>;
type Verdicts = Extract<SubscribeRequest["message"], { case: "commit" | "settle" }>;

/** Wraps what was thrown, since that may be `undefined`. */
export interface Failure {
  error: unknown;
}

/**
 * All that a member knows, across its streams. Events and verdicts go in; jobs, messages and notices
 * come out. It has no I/O and no clock.
 */
export class Session {
  /** The first message of the next stream. */
  readonly hello: SubscribeHello;
  readonly notices: Notice[] = [];
  /** The first error that ends the member, such as that of a handler in LOG mode. */
  failure: Failure | undefined;
  readonly #mode: Mode;
  readonly #window: [concurrency: number, prefetchRecords: number, bufferBytes: number];
  readonly #backlog = new Backlog();
  #partitions = new Partitions(this.#backlog);
  #leases = new Leases(this.#backlog);
  #credits: Credits;
  #unconfirmed: Verdicts[] = [];
  /** How many of them were sent on this stream. */
  #sentCount = 0;
  #correlationId = 0n;
  #isStopped = false;
  #lastRepeats = 0;

  constructor(options: MemberOptions) {
    const { mode, concurrency = 1, bufferBytes = 16 << 20 } = options;
    const { prefetchRecords = mode === "log" ? 1000 * Math.min(concurrency, 16) : 0 } = options;
    if (!Object.hasOwn(MODES, mode)) throw invalid(`mode must be one of ${Object.keys(MODES)}`);
    this.#mode = mode;
    this.#window = [
      bounded(atLeast(1, "concurrency", concurrency)),
      bounded(atLeast(0, "prefetchRecords", prefetchRecords)),
      bounded(atLeast(1, "bufferBytes", bufferBytes)),
    ];
    this.#credits = new Credits(...this.#window);
    this.hello = firstHello(options);
  }

  /** Whether it has stopped, and no job runs. */
  get isIdle(): boolean {
    return this.#isStopped && this.#backlog.running === 0;
  }

  /** Whether it is idle, and the broker has confirmed the verdicts of all jobs. */
  get isFinished(): boolean {
    const mustRepeat = this.#partitions.hasUnchecked && this.#lastRepeats < LAST_REPEATS_MAX;
    return this.isIdle && !this.#hasVerdicts && this.#unconfirmed.length === 0 && !mustRepeat;
  }

  get #hasVerdicts(): boolean {
    return this.#partitions.hasCommits || this.#leases.hasSettlements;
  }

  /** Starts no more jobs. */
  stop(): void {
    this.#isStopped = true;
  }

  take({ event }: SubscribeResponse, now: number): void {
    if (event.case === "welcome") this.#welcome(event.value);
    else if (event.case === "records") this.#records(event.value, now);
    else if (event.case === "assign") this.#assign(event.value);
    else if (event.case === "revoke") this.#partitions.revoke(event.value.partitions);
    else if (event.case === "confirm") this.#confirm(event.value, now);
    else if (event.case === "heartbeat") this.#heartbeat();
    else if (event.case === "throttled")
      this.notices.push({ type: "throttled", message: event.value.message });
    else if (event.case === "gap") {
      const { topic, partition, fromOffset, toOffset } = event.value;
      this.#partitions.skip(event.value);
      this.notices.push({ type: "gap", gap: { topic, partition, fromOffset, toOffset } });
    }
  }

  /** Extends leases, and releases records that will not start. It must come before `start`. */
  tick(now: number): void {
    // An idle member is about to leave, which releases all. Records that it released now could come
    // back for its remaining credit, and keep it from leaving.
    if (this.#isStopped) this.#leases.release(now, this.isIdle ? "due" : "all");
    else this.#leases.release(now, "ended");
    this.#leases.extend(now);
  }

  /** Returns when `tick` has a lease to extend. */
  wakeAt(): number {
    return this.#leases.wakeAt();
  }

  /** Returns the next job that may run now. */
  start(): Job | undefined {
    const [concurrency] = this.#window;
    if (this.#isStopped || this.#backlog.running >= concurrency) return undefined;
    const job = this.#backlog.start();
    if (job) this.#partitions.start(job);
    return job;
  }

  finish(job: Job, failure?: Failure): void {
    this.#backlog.finish(job);
    if (failure) this.notices.push({ type: "failed", record: job.record, error: failure.error });
    if (this.#mode === "log") {
      this.#partitions.finish(job, !failure);
      if (failure) this.stop();
      this.failure ??= failure;
    } else if (failure) {
      const action = failure.error instanceof RejectError ? SettleAction.REJECT : SettleAction.NACK;
      this.#leases.settle(job, action, messageOf(failure.error));
    } else {
      this.#leases.settle(job, SettleAction.ACK);
    }
  }

  /** Returns the next message for the stream. */
  message(): Request["message"] | undefined {
    if (this.#sentCount === this.#unconfirmed.length && this.#hasVerdicts) {
      // Credit passes commits, which replace each other, but not settlements, which would pile up.
      if (this.#unconfirmed.length >= UNCONFIRMED_MAX) {
        return this.#partitions.hasCommits ? this.#credit() : undefined;
      }
      this.#unconfirmed.push(this.#seal());
    }
    if (this.#sentCount < this.#unconfirmed.length) return this.#unconfirmed[this.#sentCount++];
    const partitions = this.#partitions.takeRevoked();
    return partitions.length > 0 ? { case: "revokeDone", value: { partitions } } : this.#credit();
  }

  #credit(): Request["message"] | undefined {
    const value = this.#isStopped ? undefined : this.#credits.grant(this.#backlog);
    return value && { case: "credit", value };
  }

  #seal(): Verdicts {
    const correlationId = ++this.#correlationId;
    if (this.#partitions.hasCommits) {
      const offsets = this.#partitions.takeCommits();
      return { case: "commit", value: create(SubscribeCommitSchema, { correlationId, offsets }) };
    }
    const settlements = this.#leases.takeSettlements();
    return { case: "settle", value: create(SubscribeSettleSchema, { correlationId, settlements }) };
  }

  #assign({ partitions }: SubscribeAssign): void {
    // A resume drops the waiting records of owned partitions, and a queue does not send them again.
    if (this.#mode === "log") this.#partitions.assign(partitions);
  }

  #welcome({ memberId, resumed, resumeToken, config }: SubscribeWelcome): void {
    if (!resumed) {
      this.#backlog.remove(() => true);
      this.#partitions = new Partitions(this.#backlog);
      this.#leases = new Leases(this.#backlog);
      this.#unconfirmed = [];
      this.hello.lastLeaseId = 0n;
    }
    this.#partitions.rewind();
    this.#leases.leaseMs = config?.leaseMs ?? 0;
    this.#credits = new Credits(...this.#window);
    this.#sentCount = 0;
    this.hello.resumeToken = resumeToken;
    // An operator may change them while this member runs.
    this.hello.topics = undefined;
    this.notices.push({ type: "joined", memberId, resumed });
  }

  /** Its interval is the pause before the repeat of a commit. */
  #heartbeat(): void {
    if (this.isIdle && this.#partitions.hasUnchecked) this.#lastRepeats++;
    this.#partitions.repeatUnchecked();
  }

  #records(message: GroupRecords, now: number): void {
    const { topic, partition, leaseId, epoch } = message;
    const place = placeOf(message);
    this.#credits.spend(message.credit);
    if (leaseId > this.hello.lastLeaseId) this.hello.lastLeaseId = leaseId;
    for (const { offset, record: fields, deliveryCount } of message.records) {
      const record = consumed(topic, partition, offset, fields);
      const lane = this.#lane(place, record);
      const attempt = Math.max(deliveryCount, 1);
      const job = { record, offset, attempt, place, leaseId, lane, bytes: sizeOf(record) };
      const isNew =
        this.#mode === "log"
          ? this.#partitions.admit(job, epoch)
          : this.#leases.admit(job, Number(message.leaseLeftMs), now);
      if (isNew) this.#backlog.push(job);
    }
  }

  #lane(place: string, { key }: ConsumedRecord): Job["lane"] {
    if (this.#mode === "log") return place;
    if (this.#mode === "queue" || !key) return Symbol();
    return `${place}/${Buffer.from(key).toString("latin1")}`;
  }

  #confirm({ correlationId, outcome }: SubscribeConfirm, now: number): void {
    const oldest = this.#sentCount > 0 ? this.#unconfirmed.shift() : undefined;
    if (oldest?.value.correlationId !== correlationId)
      throw protocolError("a confirm is out of order");
    this.#sentCount--;
    const refused = outcome?.refusedIndexes ?? [];
    const error = outcome?.error && KeldaError.fromStatus(outcome.error);
    if (error) this.notices.push({ type: "refused", error });
    if (oldest.case === "settle") {
      for (const [index, settlement] of oldest.value.settlements.entries()) {
        this.#leases.confirm(settlement, refused.includes(index), now);
      }
      return;
    }
    // The error is that of the first. The repeat tells that of the next.
    const unchecked = new Set(refused.slice(error && !error.retryable ? 1 : 0));
    for (const [index, offset] of oldest.value.offsets.entries()) {
      this.#partitions.confirm(offset, unchecked.has(index));
    }
  }
}

/** It asks for decoded records: credit counts the compressed bytes of batches, which bound no memory. */
function firstHello(options: MemberOptions): SubscribeHello {
  const { group, topics, mode, from = "earliest", leaseMs, attemptsMax, retryDelayMs } = options;
  // Plain JavaScript may pass one name, and its letters would be valid names.
  if (typeof topics === "string") throw invalid("topics must be an array of names");
  const config = { leaseMs, attemptsMax, retryDelayMs };
  return create(SubscribeHelloSchema, {
    group,
    topics: topics && { names: [...topics] },
    mode: MODES[mode],
    start: startPosition(from),
    config: Object.values(config).some((value) => value !== undefined) ? config : undefined,
    instanceId: options.instanceId ?? "",
    sessionTimeoutMs: options.sessionTimeoutMs ?? 0,
    clientVersion: `kelda-node/${VERSION}`,
  });
}

/** Returns a whole number that is far from the broker's limit for the sum of credits. */
function bounded(value: number): number {
  return Math.floor(Math.min(value, 2 ** 32));
}

function sizeOf({ key, value, headers }: ConsumedRecord): number {
  const size = (key?.length ?? 0) + (value?.length ?? 0);
  return headers.reduce((sum, header) => sum + header.key.length + header.value.length, size);
}
