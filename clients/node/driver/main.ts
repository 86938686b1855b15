// The conformance driver; see clients/conformance/README.md.

import { createInterface } from "node:readline";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  Client,
  type Gap,
  jsonValue,
  KeldaError,
  type Mode,
  Position,
  type Producer,
  packBatch,
  partitionForKey,
  protobufValue,
  type Reader,
  readJson,
  readProtobuf,
  readText,
  schemaOf,
  unpackBatch,
} from "@kelda/client";
import {
  HeaderSchema,
  QuotaKind,
  QuotaScope,
  RecordBatchSchema,
  StatusSchema,
  TopicSchema,
} from "@kelda/client/proto";
import { startBroker, type TestBroker } from "@kelda/client/testing";
import { context, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { memberSettings } from "../src/member/settings.js";
import { TIMEOUT_MS } from "../src/net/channel.js";
import { producerSettings } from "../src/producer/options.js";
import { bytes, jsonError, jsonRecord, newRecord, parse, write } from "./json.js";
import { finish, member, members } from "./member.js";
import { get, type Request } from "./request.js";
import { closeTableOrWatch, tableOperations } from "./tables.js";
import { addJob, schedule, transact } from "./transactions.js";

const TYPES = { Header: HeaderSchema, Topic: TopicSchema };

let client: Client;
let endsByItself = false;
const producers = new Map<string, Producer>();
const readers = new Map<string, { reader: Reader; gaps: Gap[] }>();
const brokers = new Map<string, TestBroker>();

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

async function append({ topic, records, partition, idempotency_key, expected_offset }: Request) {
  const { receipts, duplicate } = await client.append(topic, records.map(newRecord), {
    partition,
    idempotencyKey: idempotency_key,
    expectedOffset: expected_offset === undefined ? undefined : BigInt(expected_offset),
  });
  return { results: receipts, duplicate };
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
    deletions_missed: gap.deletionsMissed,
  }));
  return { records, gaps: told, position: reader.position, error };
}

async function wrongCalls({ name, topic }: Request) {
  const producer = get(producers, name);
  const options = { group: `${topic}-wrong`, topics: [topic], mode: "queue" } as const;
  const mistakes = {
    "a string as the record": () => producer.send("order" as never),
    "a list of messages": () => producer.send({ messages: [{ value: "order" }] } as never),
    "an unknown option": () => client.producer(topic, { linger: 5 } as never),
    "a concurrency of 0": async () => client.member({ ...options, concurrency: 0 }),
    "an object as the handler": () => client.member(options).run({ eachMessage() {} } as never),
  };
  const calls = [];
  for (const [call, make] of Object.entries(mistakes)) {
    calls.push({ call, error: await make().then(() => undefined, jsonError) });
  }
  return { calls };
}

function defaults() {
  const producer = producerSettings({});
  const worker = memberSettings({ group: "g", mode: "queue" });
  return {
    timeout_ms: TIMEOUT_MS,
    linger_ms: producer.lingerMs ?? null,
    batch_bytes: producer.batchBytes,
    buffer_bytes: producer.bufferBytes,
    delivery_timeout_ms: producer.deliveryTimeoutMs,
    concurrency: worker.concurrency,
    extension_limit_ms: worker.extensionLimitMs,
  };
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
  defaults,
  async start_broker({ name, binary }) {
    const broker = await startBroker({ binary });
    brokers.set(name, broker);
    return { address: broker.address };
  },
  connect({ servers, ca_file, cert_file, key_file, token_file, timeout_ms, from_env }) {
    const tls = ca_file !== undefined && {
      caFile: ca_file,
      certFile: cert_file,
      keyFile: key_file,
    };
    client = from_env
      ? Client.fromEnv({ timeoutMs: timeout_ms })
      : new Client({ servers, tls, tokenFile: token_file, timeoutMs: timeout_ms });
  },
  async create_topic({ topic, partitions, replication_factor, schema, if_not_exists }) {
    const made = await client.admin.topics.create({
      name: topic,
      partitionCount: partitions,
      replicationFactor: replication_factor,
      schema: schema && schemaOf(TYPES[schema]),
      ifNotExists: if_not_exists,
    });
    return { partitions: made.partitionCount };
  },
  async create_group({ group, topic, mode, filter, lease_ms, attempts_max, if_not_exists }) {
    const hasConfig = lease_ms !== undefined || attempts_max !== undefined;
    const made = await client.admin.groups.create({
      group,
      topics: { names: [topic] },
      mode: mode as Mode,
      filter,
      config: hasConfig ? { leaseMs: lease_ms, attemptsMax: attempts_max } : undefined,
      ifNotExists: if_not_exists,
    });
    return { created: made.created, declared: made.group?.declared };
  },
  async update_group({ group, filter, undeclare, validate_only: validateOnly }) {
    const request = { group, filter, undeclare, validateOnly };
    return { declared: (await client.admin.groups.update(request)).declared };
  },
  async update_schema({ topic, schema, force, revert_to_version: revertToVersion }) {
    const request = { topic, schema: schema && schemaOf(TYPES[schema]), force, revertToVersion };
    const { current, dependents } = await client.admin.schemas.update(request);
    const names = dependents?.groups.map((it) => it.group) ?? [];
    return { version: current?.version, dependents: names };
  },
  async get_schema({ topic }) {
    return { message: (await client.admin.schemas.get({ topic })).current?.messageName };
  },
  async list_schema_versions({ topic }) {
    return { versions: (await client.admin.schemas.listVersions({ topic })).versions.length };
  },
  async delete_schema({ topic, force }) {
    await client.admin.schemas.delete({ topic, force });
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
      batchBytes: request.batch_bytes,
      bufferBytes: request.buffer_bytes,
      deliveryTimeoutMs: request.delivery_timeout_ms,
    });
    producers.set(request.name, producer);
  },
  send: (request) => context.with(traceContext(request.traceparent), () => send(request)),
  append: (request) => context.with(traceContext(request.traceparent), () => append(request)),
  transact: (request) => transact(client, request),
  add_job: (request) => addJob(client, request),
  schedule: (request) => schedule(client, request),
  async send_and_forget({ name, records }) {
    for (const record of records) await get(producers, name).enqueue(newRecord(record));
  },
  async send_value({ name, format, text }) {
    const values = {
      text,
      json: jsonValue({ text }),
      protobuf: protobufValue(HeaderSchema, { key: text }),
    };
    await get(producers, name).send({ value: values[format] });
  },
  wrong_calls: wrongCalls,
  flush: ({ name }) => get(producers, name).flush(),
  async reader(request) {
    const gaps: Gap[] = [];
    const reader = await client.reader(request.topic, {
      from: start(request),
      follow: request.follow,
      filter: request.filter,
      skipDamaged: request.skip_damaged,
      onGap: request.skip_gaps ? (gap) => gaps.push(gap) : undefined,
    });
    readers.set(request.name, { reader, gaps });
  },
  read,
  async read_value({ name, format }) {
    const { value: record } = await get(readers, name).reader[Symbol.asyncIterator]().next();
    if (format === "text") return { text: readText(record) };
    if (format === "json") return { text: readJson<{ text: string }>(record).text };
    return { text: readProtobuf(HeaderSchema, record).key };
  },
  member: (request) => member(client, request),
  finish,
  close_client: () => client.close(),
  exit() {
    endsByItself = true;
  },
  async close({ name, timeout_ms }) {
    closeTableOrWatch(name);
    readers.get(name)?.reader.close();
    await brokers.get(name)?.close();
    await members.get(name)?.close();
    await producers.get(name)?.close({ timeoutMs: timeout_ms });
  },
};

async function answer(request: Request) {
  const { id, op } = request;
  try {
    const operation = tableOperations[op] ?? operations[op];
    if (!operation) throw new Error(`no operation is called ${op}`);
    write({ id, ok: (await operation(request, client)) ?? {} });
  } catch (error) {
    write({ id, error: jsonError(error) });
  }
}

context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
for await (const line of createInterface({ input: process.stdin })) void answer(parse(line));
if (!endsByItself) process.stdout.write("", () => process.exit(0));
