// Transactions: appends, conditions, commits and acks that happen together or not at all.

import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { type Appended, checkIdempotencyKey, receiptsOf, toMessage } from "./append.js";
import { checkedMessage } from "./check/message.js";
import { check, OBJECT, PARTITION, strictlyChecked, TEXT } from "./check/options.js";
import { checkedRecord } from "./check/record.js";
import { explained, invalid, orUntraced, present } from "./errors.js";
import { type AddJobResponse, JobService } from "./gen/kelda/v1/job_service_pb.js";
import { type LogRecord, LogRecordSchema } from "./gen/kelda/v1/record_pb.js";
import {
  type TransactAckSchema,
  type TransactAppend,
  TransactAppendSchema,
  type TransactCommitSchema,
  type TransactConditionSchema,
  TransactionService,
  type TransactRequest,
  TransactRequestSchema,
  type TransactResponse,
} from "./gen/kelda/v1/transaction_service_pb.js";
import type { CallOptions, Channel } from "./net/channel.js";
import type { NewRecord, RecordPosition } from "./record.js";
import type { Tracing } from "./tracing.js";

const REQUEST_BYTES_MAX = 16 << 20;
/** An append stays well below the default limit of a batch, unless it has only one record. */
const APPEND_BYTES = 512 << 10;
/** Counts for each output, so that the limits of bytes also bound the number of empty records. */
const OVERHEAD_BYTES = 32;
const HEADERS_MAX = 64;

/**
 * A record for a topic, in a transaction. It is a class, so that a member can tell it from any other
 * value that a handler returns.
 */
export class Output {
  /** The topic, which must exist. */
  readonly topic: string;
  /** The record. */
  readonly record: NewRecord;
  /** By default the key of the record decides. */
  readonly partition: number | undefined;
  /** Makes the compiler refuse a plain object. */
  declare protected readonly isOutput: never;

  /** @throws KeldaError INVALID_ARGUMENT for an argument of a wrong type. */
  constructor(topic: string, record: NewRecord, options: { partition?: number | undefined } = {}) {
    check("the topic", topic, TEXT);
    check("the record", record, OBJECT);
    const rules = { partition: PARTITION };
    this.topic = topic;
    this.record = record;
    this.partition = strictlyChecked("the options of an output", options, rules).partition;
  }
}

/** A transaction. `TransactRequest` of `@kelda/client/proto` has its limits. */
export interface Transaction {
  /** The records to append. Those with the same `topic` and `partition` keep their order. */
  outputs?: readonly Output[] | undefined;
  /** All must hold. */
  conditions?: MessageInitShape<typeof TransactConditionSchema>[] | undefined;
  /** Offsets of consumer groups in the mode `log`. A member has `transform` for these. */
  commits?: MessageInitShape<typeof TransactCommitSchema>[] | undefined;
  /** Leased records. */
  acks?: MessageInitShape<typeof TransactAckSchema>[] | undefined;
  /** Makes a repeat harmless, also from another process. It has 1 to 255 bytes. */
  idempotencyKey?: string | undefined;
  /** Locks the end of each partition that gets records until they are visible. */
  ordered?: boolean | undefined;
}

/** A job that is not added while one with its key waits or runs. */
export interface UniqueJob {
  /** The topic. */
  topic: string;
  /** The queue that runs the job. It must exist, and read the topic. */
  group: string;
  /** 1 to 1,024 bytes. It is independent of the key of the record. */
  uniqueKey: string;
  /** The job. */
  record: NewRecord;
  /** Lets the client repeat the call after an unknown outcome. */
  idempotencyKey?: string | undefined;
}

export interface Encoded extends Omit<Output, "record"> {
  record: LogRecord;
  bytes: number;
  /** If a trace has added headers: how many the record had before. */
  ownHeaders?: number | undefined;
}

/** Returns an output without the trace that it was given, or itself if it got none. */
export function untraced(output: Encoded): Encoded {
  const { ownHeaders, ...rest } = output;
  if (ownHeaders === undefined) return output;
  const { record } = output;
  return { ...rest, record: { ...record, headers: record.headers.slice(0, ownHeaders) } };
}

/** `undefined` is refused, since a forgotten `return` would lose the outputs in silence. */
export function encodeOutputs(outputs: readonly Output[], tracing?: Tracing): Encoded[] {
  check("outputs", outputs, ["an array of Output, which may be empty", Array.isArray]);
  return outputs.map((output) => {
    check("an output", output, ["a new Output(topic, record)", (it) => it instanceof Output]);
    return encode(output, tracing);
  });
}

/** It copies the record, so the caller may reuse its buffers. */
function encode({ topic, record, partition }: Output, tracing?: Tracing): Encoded {
  const plain = checkedRecord(record, { partition });
  const traced = tracing?.send(topic, plain, HEADERS_MAX);
  traced?.endSpan?.();
  const wire = toBinary(
    LogRecordSchema,
    create(LogRecordSchema, toMessage(traced?.record ?? plain)),
  );
  return {
    topic,
    partition,
    record: fromBinary(LogRecordSchema, wire),
    bytes: wire.length + OVERHEAD_BYTES,
    ownHeaders: traced && traced.record !== plain ? (plain.headers?.length ?? 0) : undefined,
  };
}

/** Joins outputs by topic and partition. Returns the indexes of the outputs of each append. */
export function addAppends(request: TransactRequest, outputs: Encoded[]): number[][] {
  const last = new Map<string, { append: TransactAppend; indexes: number[]; bytes: number }>();
  const indexes: number[][] = [];
  for (const [index, { topic, partition, record, bytes }] of outputs.entries()) {
    const destination = `${partition}/${topic}`;
    let open = last.get(destination);
    if (!open || open.bytes + bytes > APPEND_BYTES) {
      open = { append: create(TransactAppendSchema, { topic, partition }), indexes: [], bytes: 0 };
      last.set(destination, open);
      request.appends.push(open.append);
      indexes.push(open.indexes);
    }
    open.append.records.push(record);
    open.indexes.push(index);
    open.bytes += bytes;
  }
  return indexes;
}

export async function transact(
  channel: Channel,
  transaction: Transaction,
  options?: CallOptions,
  tracing?: Tracing,
): Promise<Appended> {
  check("a transaction", transaction, OBJECT);
  const { outputs = [], ...fields } = transaction;
  if ("appends" in fields)
    throw invalid("a transaction takes its records as outputs, not as appends");
  checkIdempotencyKey(fields.idempotencyKey);
  const request = checkedMessage(TransactRequestSchema, fields, true);
  const encoded = encodeOutputs(outputs, tracing);
  const attempt = async (sent: Encoded[]) => {
    request.appends = [];
    const indexes = addAppends(request, sent);
    return { indexes, ...(await sendTransaction(channel, request, options)) };
  };
  const { indexes, appends, duplicate } = await orUntraced(attempt, encoded, encoded.map(untraced));
  const receipts = new Array<RecordPosition>(outputs.length);
  for (const [append, own] of indexes.entries()) {
    const placed = receiptsOf(present(appends[append]).partitions, own.length);
    for (const [place, index] of own.entries()) receipts[index] = present(placed[place]);
  }
  return { receipts, duplicate };
}

/** Settled input is refused, so a commit or an ack makes a repeat harmless. */
export function sendTransaction(
  channel: Channel,
  request: TransactRequest,
  options?: CallOptions,
): Promise<TransactResponse> {
  if (toBinary(TransactRequestSchema, request).length > REQUEST_BYTES_MAX) {
    throw invalid("a transaction has at most 16 MiB: write less at a time");
  }
  const isSafe = request.idempotencyKey || request.commits.length + request.acks.length > 0;
  const call = channel[isSafe ? "call" : "callOnce"](
    TransactionService.method.transact,
    request,
    options,
  );
  return explained(call, "transaction");
}

export function addJob(
  channel: Channel,
  job: UniqueJob,
  options?: CallOptions,
  tracing?: Tracing,
): Promise<AddJobResponse> {
  const rules = { topic: TEXT, group: TEXT, uniqueKey: TEXT, record: OBJECT, idempotencyKey: TEXT };
  const fields = strictlyChecked("a job", job, rules);
  checkIdempotencyKey(job.idempotencyKey);
  const encoded = encode(new Output(fields.topic, fields.record), tracing);
  const call = fields.idempotencyKey ? "call" : "callOnce";
  const attempt = ([sent]: Encoded[]) =>
    channel[call](JobService.method.addJob, { ...fields, record: present(sent).record }, options);
  return explained(orUntraced(attempt, [encoded], [untraced(encoded)]));
}
