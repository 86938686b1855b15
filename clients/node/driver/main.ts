// The conformance driver; see clients/conformance/README.md.

import { createInterface } from "node:readline";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  Client,
  type Compression,
  type Gap,
  KeldaError,
  type Member,
  type Mode,
  Position,
  type Producer,
  packBatch,
  partitionForKey,
  type Reader,
  RejectError,
  unpackBatch,
} from "@kelda/client";
import { QuotaKind, QuotaScope, RecordBatchSchema, StatusSchema } from "@kelda/client/proto";
import { context, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { bytes, type JsonRecord, jsonError, jsonRecord, newRecord, parse, write } from "./json.js";

type Required = Record<
  | "op"
  | "name"
  | "topic"
  | "group"
  | "prefix"
  | "kind"
  | "mode"
  | "key"
  | "batch"
  | "status"
  | "outcome",
  string
> &
  Record<"id" | "partitions" | "replication_factor" | "per_second" | "count" | "job", number>;
type Optional = Record<`${string}_file` | "position" | "traceparent", string> &
  Record<"follow" | "skip_gaps" | "latest", boolean> &
  Record<"partition" | "offset" | "concurrency" | "buffer_bytes" | "attempts_max", number> &
  Record<`${string}_ms`, number> & { compression: Compression };
type Request = Required & Partial<Optional> & { servers: string[]; records: JsonRecord[] };

let client: Client;
let jobCount = 0;
const producers = new Map<string, Producer>();
const readers = new Map<string, { reader: Reader; gaps: Gap[] }>();
const members = new Map<string, Member>();
const jobs = new Map<number, (outcome: string) => void>();

function get<K, V>(map: Map<K, V>, key: K): V {
  const value = map.get(key);
  if (value === undefined) throw new Error(`nothing is called ${key}`);
  return value;
}

function quotaKey({ topic, kind }: Request) {
  const name = kind.toUpperCase().replace("-", "_") as keyof typeof QuotaKind;
  return { scope: QuotaScope.TOPIC, name: topic, kind: QuotaKind[name] };
}

function traceContext(traceparent: string | undefined) {
  const [, traceId, spanId, flags] = traceparent?.split("-") ?? [];
  if (!traceId || !spanId || !flags) return ROOT_CONTEXT;
  return trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId, traceFlags: Number(`0x${flags}`) });
}

function start({ latest, offset, timestamp_ms, position }: Request) {
  if (position !== undefined) return Position.parse(position);
  if (offset !== undefined) return { offset: BigInt(offset) };
  if (timestamp_ms !== undefined) return { timestampMs: timestamp_ms };
  return latest ? "latest" : "earliest";
}

async function send({ id, name, records, partition }: Request) {
  const failed = (error: unknown) => ({ error: jsonError(error) });
  const results = [];
  for (const record of records) {
    try {
      const delivery = await get(producers, name).enqueue(newRecord(record), { partition });
      results.push(delivery.result().catch(failed));
    } catch (error) {
      results.push(failed(error));
    }
  }
  write({ id, event: "accepted" });
  return { results: await Promise.all(results) };
}

async function read({ name, count }: Request) {
  const { reader, gaps } = get(readers, name);
  const iterator = reader[Symbol.asyncIterator]();
  const records = [];
  let error: object | undefined;
  try {
    while (records.length < count) {
      const next = await iterator.next();
      if (next.done) break;
      records.push(jsonRecord(next.value));
    }
  } catch (thrown) {
    error = jsonError(thrown);
  }
  const told = gaps.splice(0).map((gap) => ({
    partition: gap.partition,
    from_offset: gap.fromOffset,
    to_offset: gap.toOffset,
  }));
  return { records, gaps: told, position: reader.position, error };
}

async function member(request: Request) {
  const member = client.member({
    group: request.group,
    topics: [request.topic],
    mode: request.mode.replaceAll("_", "-") as Mode,
    concurrency: request.concurrency,
    sessionTimeoutMs: request.session_timeout_ms,
    leaseMs: request.lease_ms,
    attemptsMax: request.attempts_max,
    retryDelayMs: request.retry_delay_ms,
  });
  members.set(request.name, member);
  await member.run(async (record, { attempt }) => {
    const job = ++jobCount;
    const finished = new Promise<string>((resolve) => jobs.set(job, resolve));
    write({ id: request.id, event: "job", job, record: jsonRecord(record), attempt });
    const outcome = await finished;
    jobs.delete(job);
    if (outcome === "reject") throw new RejectError("the runner rejects it");
    if (outcome === "fail") throw new Error("the runner fails it");
  });
}

const operations: Record<string, (request: Request) => unknown> = {
  partition: ({ key, partitions }) => ({ partition: partitionForKey(bytes(key), partitions) }),
  async pack({ records, compression }) {
    return {
      batch: toBinary(RecordBatchSchema, await packBatch(records.map(newRecord), compression)),
    };
  },
  async unpack({ batch }) {
    return {
      records: (await unpackBatch(fromBinary(RecordBatchSchema, bytes(batch)))).map(jsonRecord),
    };
  },
  decode_error: ({ status }) =>
    jsonError(KeldaError.fromStatus(fromBinary(StatusSchema, bytes(status)))),
  parse_position(request) {
    const position = Position.parse(request.position ?? "");
    return { topic_id: position.topicId, offsets: [...position.offsets], position };
  },
  connect({ servers, ca_file, cert_file, key_file, token_file, timeout_ms }) {
    const tls = ca_file !== undefined && {
      caFile: ca_file,
      certFile: cert_file,
      keyFile: key_file,
    };
    client = new Client({ servers, tls, tokenFile: token_file, timeoutMs: timeout_ms });
  },
  async create_topic({ topic, partitions, replication_factor }) {
    await client.admin.topics.create({
      name: topic,
      partitionCount: partitions,
      replicationFactor: replication_factor,
    });
  },
  async get_topic({ topic }) {
    return { partitions: (await client.admin.topics.get({ name: topic })).partitionCount };
  },
  async list_topics({ prefix }) {
    const topics = [];
    for await (const { name } of client.admin.topics.list({ prefix })) topics.push(name);
    return { topics };
  },
  delete_topic: ({ topic }) => client.admin.topics.delete({ name: topic }),
  async describe_group({ group }) {
    const { members, partitions } = await client.admin.groups.describe({ group });
    const lag = partitions.reduce((sum, { position }) => sum + (position?.lagRecords ?? 0n), 0n);
    return { members: members.length, lag };
  },
  set_quota: (request) =>
    client.admin.quotas.set({
      quota: { key: quotaKey(request), perSecond: BigInt(request.per_second) },
    }),
  delete_quota: (request) => client.admin.quotas.delete({ key: quotaKey(request) }),
  list_nodes: async () => ({
    nodes: (await client.admin.cluster.listNodes()).map((it) => it.name),
  }),
  async producer(request) {
    const producer = await client.producer(request.topic, {
      compression: request.compression,
      lingerMs: request.linger_ms,
      bufferBytes: request.buffer_bytes,
      deliveryTimeoutMs: request.delivery_timeout_ms,
    });
    producers.set(request.name, producer);
  },
  send: (request) => context.with(traceContext(request.traceparent), () => send(request)),
  flush: ({ name }) => get(producers, name).flush(),
  async reader(request) {
    const gaps: Gap[] = [];
    const reader = await client.reader(request.topic, {
      from: start(request),
      follow: request.follow,
      onGap: request.skip_gaps ? (gap) => gaps.push(gap) : undefined,
    });
    readers.set(request.name, { reader, gaps });
  },
  read,
  member,
  finish: ({ job, outcome }) => get(jobs, job)(outcome),
  async close({ name, timeout_ms }) {
    readers.get(name)?.reader.close();
    await members.get(name)?.close();
    await producers.get(name)?.close({ timeoutMs: timeout_ms });
  },
};

async function answer(request: Request) {
  const { id, op } = request;
  try {
    const operation = operations[op];
    if (!operation) throw new Error(`no operation is called ${op}`);
    write({ id, ok: (await operation(request)) ?? {} });
  } catch (error) {
    write({ id, error: jsonError(error) });
  }
}

context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
for await (const line of createInterface({ input: process.stdin })) void answer(parse(line));
process.stdout.write("", () => process.exit(0));
