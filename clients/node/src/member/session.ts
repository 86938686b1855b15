import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { KeldaError, protocolError } from "../errors.js";
import type { GroupRecords, GroupThrottle, SettingOverride } from "../gen/kelda/v1/group_pb.js";
import {
  type SubscribeAssign,
  SubscribeCommitSchema,
  type SubscribeConfirm,
  type SubscribeHello,
  type SubscribeRequest,
  type SubscribeRequestSchema,
  type SubscribeResponse,
  SubscribeSettleSchema,
  type SubscribeWelcome,
} from "../gen/kelda/v1/subscribe_pb.js";
import type { Claims } from "./backlog.js";
import { Credits } from "./credits.js";
import { Dispatcher } from "./dispatcher.js";
import { jobsOf } from "./job.js";
import type { MemberOptions, Notice } from "./options.js";
import { firstHello, type MemberSettings, memberSettings } from "./settings.js";

/** Most commits and settles on their way. Further verdicts gather meanwhile, for one message. */
const UNCONFIRMED_MAX = 4;
/** On a long link, the credit would otherwise wait for confirms, which come behind the records. */
const FAR_UNCONFIRMED_MAX = 64;

/** So many times a stopped member repeats a commit that the broker could not check. */
const LAST_REPEATS_MAX = 3;

const OVERRIDES_MAX = 256;

export type Request = MessageInitShape<typeof SubscribeRequestSchema>;
type Verdicts = Extract<SubscribeRequest["message"], { case: "commit" | "settle" }>;

/**
 * All that a member knows, across its streams. Events and verdicts go in; jobs, messages and notices
 * come out. It has no I/O and no clock.
 */
export class Session {
  /** The first message of the next stream. */
  readonly hello: SubscribeHello;
  readonly notices: Notice[] = [];
  readonly seenTopics = new Set<string>();
  readonly settings: MemberSettings;
  readonly work: Dispatcher;
  readonly #realm: string;
  /** Those that it has told. The broker repeats them in each welcome. */
  readonly #overrides = new Set<string>();
  #credits: Credits;
  #unconfirmed: Verdicts[] = [];
  /** When those of them went out that were sent on this stream. */
  #sentAt: number[] = [];
  #tickedAt = 0;
  #correlationId = 0n;
  #heardAt = 0;
  /** Without a stream: when the broker may end the session. */
  #endsAt = Number.POSITIVE_INFINITY;
  #lastRepeats = 0;

  constructor(options: MemberOptions, cluster: string, claims: Claims) {
    this.settings = memberSettings(options);
    this.hello = firstHello(this.settings);
    this.work = new Dispatcher(this.settings, this.notices, claims);
    this.#realm = `${cluster}/${options.group}`;
    this.#credits = new Credits(this.settings.bufferBytes);
  }

  /** Whether it is idle, and the broker has confirmed the verdicts of all jobs. */
  get isFinished(): boolean {
    const mustRepeat = this.work.partitions.hasUnchecked && this.#lastRepeats < LAST_REPEATS_MAX;
    return this.work.isIdle && !this.#hasVerdicts && this.#unconfirmed.length === 0 && !mustRepeat;
  }

  get #hasVerdicts(): boolean {
    return this.work.partitions.hasCommits || this.work.leases.hasSettlements;
  }

  disconnect(error: KeldaError, now: number): void {
    const hasEnded = error.reason === "SESSION_ENDED";
    this.#endsAt = hasEnded ? now : this.#heardAt + this.settings.sessionTimeoutMs;
    this.notices.push({ type: "disconnected", error });
  }

  /** Tells handlers to stop that have lost their right to run. It needs no stream. */
  review(now: number): void {
    if (now >= this.#endsAt) this.work.interrupt("the session has timed out");
    this.work.review(now);
  }

  take({ event }: SubscribeResponse, now: number): void {
    this.#heardAt = now;
    if (event.case === "welcome") this.#welcome(event.value, now);
    else if (event.case === "records") this.#records(event.value, now);
    else if (event.case === "assign") this.#assign(event.value, now);
    else if (event.case === "revoke")
      this.work.partitions.revoke(event.value.partitions, now + Number(event.value.timeoutMs));
    else if (event.case === "confirm") this.#confirm(event.value, now);
    else if (event.case === "heartbeat") this.#heartbeat();
    else if (event.case === "throttled") this.#throttled(event.value);
    else if (event.case === "gap") {
      const { topic, partition, fromOffset, toOffset } = event.value;
      this.work.partitions.skip(event.value);
      this.notices.push({ type: "gap", gap: { topic, partition, fromOffset, toOffset } });
    }
  }

  /** Extends leases, and releases records that will not start. It comes before any start. */
  tick(now: number): void {
    this.#tickedAt = now;
    // An idle member is about to leave, which releases all. Records that it released now could come
    // back for its remaining credit, and keep it from leaving.
    if (this.work.isStopped) this.work.leases.release(now, this.work.isIdle ? "due" : "all");
    else this.work.leases.release(now, "ended");
    this.work.leases.extend(now);
  }

  /** Returns when `tick` has a lease to extend. */
  wakeAt(): number {
    return this.work.leases.wakeAt();
  }

  /** Returns the next message for the stream. */
  message(): Request["message"] | undefined {
    if (this.#sentAt.length === this.#unconfirmed.length && this.#hasVerdicts) {
      // Credit passes commits, which replace each other, but not settlements, which would pile up.
      const limit = this.work.prefetch.isFar ? FAR_UNCONFIRMED_MAX : UNCONFIRMED_MAX;
      if (this.#unconfirmed.length >= limit) {
        return this.work.partitions.hasCommits ? this.#credit() : undefined;
      }
      if (this.#gathersAcks()) return undefined;
      this.#unconfirmed.push(this.#seal());
    }
    const unsent = this.#unconfirmed[this.#sentAt.length];
    if (unsent) {
      this.#sentAt.push(this.#tickedAt);
      return unsent;
    }
    const partitions = this.work.partitions.takeRevoked(this.work.results);
    return partitions.length > 0 ? { case: "revokeDone", value: { partitions } } : this.#credit();
  }

  /**
   * Acks wait for the next confirm or credit while more will follow. Otherwise quick handlers would use
   * up the unconfirmed messages with one record each, and the credit would wait behind them.
   */
  #gathersAcks(): boolean {
    const { work } = this;
    const isBusy = this.#unconfirmed.length > 0 && work.backlog.waiting > 0;
    return (
      this.settings.mode === "queue" &&
      isBusy &&
      work.leases.hasOnlyAcks &&
      !this.#credits.due(work)
    );
  }

  #credit(): Request["message"] | undefined {
    const value = this.work.isStopped ? undefined : this.#credits.due(this.work);
    if (value) this.#credits.grant(value);
    return value && { case: "credit", value };
  }

  #seal(): Verdicts {
    const correlationId = ++this.#correlationId;
    if (this.work.partitions.hasCommits) {
      const offsets = this.work.partitions.takeCommits();
      return { case: "commit", value: create(SubscribeCommitSchema, { correlationId, offsets }) };
    }
    const settlements = this.work.leases.takeSettlements();
    return { case: "settle", value: create(SubscribeSettleSchema, { correlationId, settlements }) };
  }

  #assign({ partitions }: SubscribeAssign, now: number): void {
    // A resume drops the waiting records of owned partitions, and a queue does not send them again.
    if (this.settings.mode !== "log") return;
    this.work.partitions.assign(partitions, now + this.settings.revokeTimeoutMs);
  }

  #throttled({ message, stall }: GroupThrottle): void {
    this.notices.push({ type: "throttled", message, ...(stall ? { stall } : {}) });
  }

  #welcome(welcome: SubscribeWelcome, now: number): void {
    const { memberId, resumed, resumeToken, config, overrides } = welcome;
    if (!resumed) {
      this.work.loseSession(now);
      this.#unconfirmed = [];
      this.hello.lastLeaseId = 0n;
    }
    this.work.partitions.rewind();
    this.work.leases.leaseMs = config?.leaseMs ?? 0;
    this.#credits = new Credits(this.settings.bufferBytes);
    this.#sentAt = [];
    this.work.prefetch.roundTripMs = Number.POSITIVE_INFINITY;
    this.hello.resumeToken = resumeToken;
    this.#endsAt = Number.POSITIVE_INFINITY;
    this.notices.push({ type: "joined", memberId, resumed });
    for (const override of overrides) this.#overridden(override);
  }

  #overridden({ setting, requested, declared }: SettingOverride): void {
    const key = JSON.stringify([setting, requested, declared]);
    if (this.#overrides.has(key)) return;
    if (this.#overrides.size >= OVERRIDES_MAX) this.#overrides.clear();
    this.#overrides.add(key);
    this.notices.push({ type: "overridden", setting, requested, declared });
  }

  /** Its interval is the pause before the repeat of a commit. */
  #heartbeat(): void {
    if (this.work.isIdle && this.work.partitions.hasUnchecked) this.#lastRepeats++;
    this.work.partitions.repeatUnchecked();
  }

  #records(message: GroupRecords, now: number): void {
    const { leaseId, leaseLeftMs } = message;
    this.#credits.spend(message.credit, now);
    this.seenTopics.add(message.topic);
    if (leaseId > this.hello.lastLeaseId) this.hello.lastLeaseId = leaseId;
    for (const job of jobsOf(message, this.settings.mode, this.#realm, now)) {
      this.work.admit(job, Number(leaseLeftMs), now);
    }
  }

  #confirm({ correlationId, outcome }: SubscribeConfirm, now: number): void {
    const sentAt = this.#sentAt.shift();
    const oldest = this.#unconfirmed.shift();
    if (sentAt === undefined || oldest?.value.correlationId !== correlationId)
      throw protocolError("a confirm is out of order");
    const { prefetch } = this.work;
    prefetch.roundTripMs = Math.min(prefetch.roundTripMs, now - sentAt);
    const refused = outcome?.refusedIndexes ?? [];
    const error = outcome?.error && KeldaError.fromStatus(outcome.error);
    if (error) this.notices.push({ type: "refused", error });
    if (oldest.case === "settle") {
      for (const [index, settlement] of oldest.value.settlements.entries()) {
        this.work.leases.confirm(settlement, refused.includes(index), now);
      }
      return;
    }
    // The error is that of the first. The repeat tells that of the next.
    const unchecked = new Set(refused.slice(error && !error.retryable ? 1 : 0));
    for (const [index, offset] of oldest.value.offsets.entries()) {
      this.work.partitions.confirm(offset, unchecked.has(index));
    }
  }
}
