import type { KeldaError } from "../errors.js";
import type { StallReason } from "../gen/kelda/v1/group_pb.js";
import type { Start } from "../position.js";
import type { ConsumedRecord, Gap } from "../record.js";

/**
 * How the members of a consumer group share records.
 *
 * - `"log"`: each partition has one owner, which processes it in order.
 * - `"queue"`: any member gets any record, and failed records come again.
 * - `"queue-by-key"`: a queue in which the records of a key come one after another.
 *
 * The spellings of the other libraries work too, such as `"queue_by_key"`.
 */
export type Mode = "log" | "queue" | "queue-by-key" | "queue_by_key";

/**
 * How a member joins, and how much it does at a time. If the consumer group has declared its lease,
 * attempts or retry delay, that value holds, and the member logs both once.
 */
export interface MemberOptions {
  /** The name of the consumer group. The first member creates it. */
  group: string;
  /** The topics of this member; others may name different ones. By default, all of the consumer group. */
  topics?: readonly string[] | undefined;
  /** The mode of the consumer group. */
  mode: Mode;
  /** Where a new consumer group starts. Default `"earliest"`. */
  from?: Start | undefined;
  /** Most handlers at a time. A partition of a log, or a key, has one at most. Default 1. */
  concurrency?: number | undefined;
  /**
   * Records to fetch ahead. The default in a log is 1,000 per handler, up to 16,000. In a queue it is
   * about 100 ms of work at the measured speed: up to 256, and none at first or for slow handlers.
   */
  prefetchRecords?: number | undefined;
  /** The member asks for no records while it holds so many bytes. Default 16 MiB. */
  bufferBytes?: number | undefined;
  /**
   * The CEL filter of a new consumer group. If that exists with another filter or with none, the
   * member fails with GROUP_MISMATCH: change it with `admin.groups.update`. Filters are compared by meaning.
   */
  filter?: string | undefined;
  /**
   * Joins although the consumer group has declared another filter, logs both once, and gets the records
   * of the declared one. So a filter can change in a rolling deploy.
   */
  followDeclaredFilter?: boolean | undefined;
  /** Makes the member static: a restart within the session timeout moves no partition. */
  instanceId?: string | undefined;
  /** Milliseconds that a silent member keeps its partitions and leases. Default 10,000. */
  sessionTimeoutMs?: number | undefined;
  /** Milliseconds without progress until the broker removes the member. Default 300,000. */
  processingTimeoutMs?: number | undefined;
  /** Logs: milliseconds that a rebalance waits for a handler. By default the processing timeout. */
  revokeTimeoutMs?: number | undefined;
  /**
   * A member that has joined ends after so many milliseconds without a stream, and at once if it is
   * refused. By default never.
   */
  reconnectTimeoutMs?: number | undefined;
  /**
   * Queues: after a handler has run for so many milliseconds, its signal aborts and its lease runs
   * out. By default `processingTimeoutMs` if that is set, otherwise an hour; `Infinity` is allowed.
   */
  extensionLimitMs?: number | undefined;
  /** Queues: sets the lease of the consumer group, in milliseconds. */
  leaseMs?: number | undefined;
  /** Queues: sets after how many failed deliveries a record becomes a dead letter. */
  attemptsMax?: number | undefined;
  /** Queues: sets the delay after the first failed delivery, in milliseconds. */
  retryDelayMs?: number | undefined;
  /** Logs: gets new partitions. Their handlers wait for it. If it throws, the member ends. */
  onAssign?: ((partitions: OwnedPartition[]) => unknown) | undefined;
  /**
   * Logs: gets partitions after their last handler, also at a close. The next owner waits for it,
   * unless they are `lost` already. If it throws, the member ends.
   */
  onRevoke?: ((partitions: OwnedPartition[], context: { lost: boolean }) => unknown) | undefined;
  /** Gets events, besides the client's logger. If it throws, the member ends with that error. */
  onNotice?: ((notice: Notice) => void) | undefined;
}

/** Options of {@link Member.run}. */
export interface RunOptions {
  /** Closes the member. */
  signal?: AbortSignal | undefined;
}

/** Options of {@link Member.runBatches}. */
export interface BatchOptions extends RunOptions {
  /** Most records for one call of the handler, up to 10,000. Default 100. */
  batchRecords?: number | undefined;
}

/** A partition of a member. */
export interface OwnedPartition {
  /** The topic. */
  topic: string;
  /** The partition. */
  partition: number;
  /** See {@link WorkContext.epoch}. */
  epoch: bigint;
}

/**
 * An event of a member.
 *
 * - `joined`: it has a stream. Unless it has `resumed`, all earlier partitions and leases are lost.
 * - `disconnected`: its stream has broken, and it opens another.
 * - `failed`: a handler has thrown, or its outputs were refused. Of a batch, `record` is the first.
 * - `overdue`: a handler has outlasted the extension limit or the revoke timeout.
 * - `refused`: the broker has refused a commit or a settlement, so records may come again.
 * - `gap`: records were deleted before they were processed.
 * - `throttled`: the broker holds records back. With `stall`, they wait until somebody acts.
 * - `overridden`: the consumer group has declared another value than the member has asked for.
 */
export type Notice =
  | { type: "joined"; memberId: string; resumed: boolean }
  | { type: "disconnected" | "refused"; error: KeldaError }
  | { type: "failed"; record: ConsumedRecord; error: unknown }
  | { type: "overdue"; record: ConsumedRecord }
  | { type: "gap"; gap: Gap }
  | { type: "throttled"; message: string; stall?: StallReason }
  | { type: "overridden"; setting: string; requested: string; declared: string };
