import { check, strictlyChecked, TEXT, whole } from "../check/options.js";
import type { RedeliveryCause } from "../gen/kelda/v1/record_pb.js";
import type { ConsumedRecord } from "../record.js";
import type { Output } from "../transaction.js";

const DELAY = whole(0, 366 * 24 * 3600 * 1000);

/** Why a queue delivers a record again, such as `"NACKED"` or `"LEASE_EXPIRED"`. */
export type Cause = Exclude<keyof typeof RedeliveryCause, "UNSPECIFIED">;

/** The deliveries of a record so far. */
export interface Attempt {
  /** How many times the record was delivered, this time included. In a log it is always 1. */
  attempt: number;
  /** Queues: why it comes again, if it does and the broker says so. */
  lastCause: Cause | undefined;
}

/** What every handler knows. */
export interface WorkContext {
  /** Logs: the epoch of the partition. Each later owner has a higher one, so it can fence writes. */
  epoch: bigint | undefined;
  /**
   * Asks the handler to stop: its partition is revoked or lost, its lease is lost or has reached the
   * extension limit, or the member closes. Throw to give the work back; returning still acks it.
   */
  readonly signal: AbortSignal;
}

/** What a handler knows besides its record. */
export interface HandlerContext extends Attempt, WorkContext {}

/** What a batch handler knows besides its records. */
export interface BatchContext extends WorkContext {
  /** One for each record, in the same order. */
  attempts: Attempt[];
}

/**
 * Processes a record. Returning acks it. In a queue, an error nacks it, a {@link NackError} does so
 * with a delay, and a {@link RejectError} makes a dead letter of it. In a log, an error ends the
 * member, unless the handler has obeyed its signal.
 */
export type Handler = (record: ConsumedRecord, context: HandlerContext) => unknown;

/**
 * As a {@link Handler}, for one or more records; in a log they are of one partition. If it throws
 * for several records of a queue, even a {@link RejectError}, each of them comes again alone.
 */
export type BatchHandler = (records: ConsumedRecord[], context: BatchContext) => unknown;

/** As a {@link Handler}, but it returns the outputs of its record: `[]` for none. */
export type Transformer = (
  record: ConsumedRecord,
  context: HandlerContext,
) => readonly Output[] | Promise<readonly Output[]>;

/** As a {@link BatchHandler}, but it returns the outputs of its records. */
export type BatchTransformer = (
  records: ConsumedRecord[],
  context: BatchContext,
) => readonly Output[] | Promise<readonly Output[]>;

/** Throw it from the handler of a queue to get the record again later. It costs an attempt. */
export class NackError extends Error {
  /** The name of this class. */
  override readonly name = "NackError";
  /** Milliseconds until the next delivery. By default, the retry delay of the consumer group. */
  readonly delayMs: number | undefined;

  /** @throws KeldaError INVALID_ARGUMENT unless the delay is a whole number, up to 366 days. */
  constructor(message: string, options: { delayMs?: number | undefined; cause?: unknown } = {}) {
    super(message, options);
    check("the message", message, TEXT);
    const rules = { delayMs: DELAY, cause: ["anything", () => true] } as const;
    this.delayMs = strictlyChecked("the options of a nack", options, rules).delayMs;
  }
}
