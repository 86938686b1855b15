import type { KeldaError } from "../errors.js";
import type { Start } from "../position.js";
import type { ConsumedRecord, Gap } from "../record.js";

/**
 * How the members of a consumer group share records.
 *
 * - `"log"`: each partition has one owner, which processes it in order.
 * - `"queue"`: any member gets any record, and failed records come again.
 * - `"queue-by-key"`: a queue in which the records of a key come one after another.
 */
export type Mode = "log" | "queue" | "queue-by-key";

/** How a member joins, and how much it does at a time. */
export interface MemberOptions {
  /** The name of the consumer group. The first member creates it. */
  group: string;
  /** Its topics. By default, those that it has. */
  topics?: readonly string[] | undefined;
  /** Its mode. */
  mode: Mode;
  /** Where a new consumer group starts. Default `"earliest"`. */
  from?: Start | undefined;
  /** Most handlers at a time. A partition of a log, or a key, has one at most. Default 1. */
  concurrency?: number | undefined;
  /** Records to fetch ahead. Default 0 in a queue; in a log 1,000 per handler, up to 16,000. */
  prefetchRecords?: number | undefined;
  /** The member asks for no records while it holds so many bytes. Default 16 MiB. */
  bufferBytes?: number | undefined;
  /** Makes the member static: a restart within the session timeout moves no partition. */
  instanceId?: string | undefined;
  /** Milliseconds that a silent member keeps its partitions and leases. Default 10,000. */
  sessionTimeoutMs?: number | undefined;
  /** Queues: sets the lease of the consumer group, in milliseconds. */
  leaseMs?: number | undefined;
  /** Queues: sets after how many failed deliveries a record becomes a dead letter. */
  attemptsMax?: number | undefined;
  /** Queues: sets the delay after the first failed delivery, in milliseconds. */
  retryDelayMs?: number | undefined;
  /** Gets events that are worth a line in a log. If it throws, the member ends with that error. */
  onNotice?: ((notice: Notice) => void) | undefined;
}

/** What a handler knows besides its record. */
export interface HandlerContext {
  /** How many times the record was delivered, this time included. In a log it is always 1. */
  attempt: number;
}

/**
 * Processes a record. Returning acks it. In a queue, an error nacks it and a {@link RejectError}
 * makes a dead letter of it. In a log, any error ends the member.
 */
export type Handler = (record: ConsumedRecord, context: HandlerContext) => unknown;

/**
 * An event of a member.
 *
 * - `joined`: it has a stream. Unless it has `resumed`, all earlier partitions and leases are lost.
 * - `disconnected`: its stream has broken, and it opens another.
 * - `failed`: a handler has thrown.
 * - `refused`: the broker has refused a commit or a settlement, so records may come again.
 * - `gap`: records were deleted before they were processed.
 * - `throttled`: the broker holds records back.
 */
export type Notice =
  | { type: "joined"; memberId: string; resumed: boolean }
  | { type: "disconnected" | "refused"; error: KeldaError }
  | { type: "failed"; record: ConsumedRecord; error: unknown }
  | { type: "gap"; gap: Gap }
  | { type: "throttled"; message: string };
