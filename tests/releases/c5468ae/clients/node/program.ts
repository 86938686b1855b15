// A program of the release c5468ae (0.3). It never changes, and must type-check and pass with every
// later library.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import type * as kelda from "@kelda/client";
import {
  Client,
  jsonValue,
  KeldaError,
  NackError,
  protobufValue,
  RejectError,
  readJson,
  readProtobuf,
  readText,
  schemaOf,
} from "@kelda/client";
import {
  PartitionOffsetSchema,
  PartitionTrimSchema,
  RecordState,
  ValidationMode,
} from "@kelda/client/proto";
import { startBroker, type TestBroker, type TestBrokerOptions } from "@kelda/client/testing";

const binary = process.env.TEST_KELDA_BINARY ?? "";
const topic = `node-release-${Date.now()}`;
const signal = AbortSignal.timeout(120_000);
const because = (reason: kelda.Reason) => (error: unknown) => KeldaError.is(error, reason);

async function all<T>(items: AsyncIterable<T> | Promise<AsyncIterable<T>>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of await items) found.push(item);
  return found;
}

async function typed(client: Client) {
  // Any message can be the type of a topic.
  const created = await client.admin.topics.create({
    name: topic,
    partitionCount: 1,
    schema: schemaOf(PartitionOffsetSchema),
    schemaConfig: { validation: ValidationMode.ENFORCE },
  });
  assert.equal(created.schema?.messageName, "kelda.v1.PartitionOffset");
  const producer = await client.producer(topic, { keepProcessAlive: true });
  await assert.rejects(producer.send({ value: Uint8Array.of(0xff) }), (error) => {
    assert.ok(KeldaError.is(error, "INVALID_RECORD"));
    const violation: kelda.Violation | undefined = error.violation;
    assert.deepEqual([typeof violation?.field, typeof violation?.rule], ["string", "string"]);
    return Boolean(violation?.cause);
  });
  for (const offset of [50n, 150n, 250n]) {
    await producer.send({ value: protobufValue(PartitionOffsetSchema, { offset }) });
  }
  await producer.close();
  const records = await all(client.reader(topic, { filter: "value.offset > 100" }));
  const offsetIn = (record: kelda.WithValue) => readProtobuf(PartitionOffsetSchema, record).offset;
  assert.deepEqual(records.map(offsetIn), [150n, 250n]);
  const wrong = client.reader(topic, { filter: "value.missing > 100" });
  await assert.rejects(all(wrong), because("INVALID_FILTER"));
  return created.id;
}

async function log(client: Client) {
  const assigned: kelda.OwnedPartition[] = [];
  const revoked: unknown[] = [];
  const offsets: bigint[] = [];
  const stop = new AbortController();
  const member = client.member({
    group: `${topic}-log`,
    topics: [topic],
    mode: "log",
    filter: "value.offset > 100",
    revokeTimeoutMs: 60_000,
    reconnectTimeoutMs: 60_000,
    onAssign: (partitions) => assigned.push(...partitions),
    onRevoke: ([first], { lost }) => revoked.push([first?.topic, first?.partition, lost]),
  });
  const handler: kelda.BatchHandler = (records, context: kelda.BatchContext) => {
    const work: kelda.WorkContext = context;
    const attempts: kelda.Attempt[] = context.attempts;
    assert.deepEqual([work.epoch, attempts.length], [assigned[0]?.epoch, records.length]);
    work.signal.throwIfAborted();
    if (offsets.push(...records.map((it) => it.offset)) === 2) stop.abort();
  };
  const options: kelda.BatchOptions = { batchRecords: 10, signal: stop.signal };
  await member.runBatches(handler, options);
  assert.deepEqual([offsets, revoked], [[1n, 2n], [[topic, 0, false]]]);
  // A trim would cost the consumer group this record.
  const value = protobufValue(PartitionOffsetSchema, { offset: 250n });
  await (await client.producer(topic)).send({ value });
}

async function queue(client: Client, topicId: bigint) {
  const [group, { groups, topics }] = [`${topic}-queue`, client.admin];
  const causes: (kelda.Cause | undefined)[] = [];
  const filter = "value.offset == 150";
  const member = client.member({ group, topics: [topic], mode: "queue", filter, extensionLimitMs: 60_000 });
  const options: kelda.RunOptions = { signal };
  const ended = member.run((_, { attempt, lastCause }) => {
    causes.push(lastCause);
    throw attempt === 1 ? new NackError("busy", { delayMs: 10 }) : new RejectError("bad");
  }, options);
  const isDeadLetter = async () => {
    const found = await groups.describeRecord({ group, topic, offset: 1n, topicId });
    return found.state === RecordState.DEAD_LETTER && found.deadLetter !== undefined;
  };
  while (causes.length < 2 || !(await isDeadLetter())) await setTimeout(50, null, { signal });
  await member.close();
  await ended;
  assert.deepEqual(causes, [undefined, "NACKED"]);
  const letters = await topics.get({ name: `${group}.dlq` });
  assert.equal(await groups.retryDeadLetters({ group, topicId: letters.id }), 1n);
  const partitions = [{ records: { case: "all", value: true } } as const];
  assert.ok((await groups.previewTrim({ topic, partitions })).some((it) => it.group === `${topic}-log`));
  await assert.rejects(groups.resetPartition({ partition: 0 }), because("NOT_DAMAGED"));
}

async function schemas(admin: kelda.Schemas) {
  assert.match((await admin.get({ topic, withText: true })).text, /PartitionOffset/);
  const schema = schemaOf(PartitionTrimSchema);
  await assert.rejects(admin.update({ topic, schema }), because("INCOMPATIBLE_SCHEMA"));
  assert.ok((await admin.update({ topic, schema, replace: true })).created);
  assert.equal((await admin.listVersions({ topic })).versions[0]?.version, 2);
  await admin.delete({ topic });
  await assert.rejects(admin.get({ topic }), because("SCHEMA_NOT_FOUND"));
}

async function fixture() {
  const options: TestBrokerOptions = { binary, flags: ["--rack", "north"], timeoutMs: 60_000 };
  await using broker: TestBroker = await startBroker(options);
  assert.match(broker.address, /:\d+$/);
  await broker.client.admin.topics.create({ name: "values", partitionCount: 1 });
  const producer = await broker.client.producer("values");
  await producer.send({ value: jsonValue({ total: 7 }) });
  const [record] = await all(broker.client.reader("values"));
  assert.ok(record);
  assert.deepEqual([readText(record), readJson<{ total: number }>(record).total], ['{"total":7}', 7]);
}

async function secure(folder: string) {
  const place = { cwd: folder, env: { KELDA_LOG: "error" } };
  const run = (line: string) => execFileSync(binary, line.split(" "), place).toString().trim();
  run("init secrets --host localhost --no-context");
  run("secrets client-cert secrets reader --out-dir .");
  const serve = "serve --secrets secrets --ephemeral --port 0 --cluster-port 0";
  const node = spawn(binary, serve.split(" "), place);
  try {
    const [ready] = await once(createInterface({ input: node.stdout }), "line", { signal });
    const servers: string = ready.split(" ")[1];
    const admin = `--server ${servers} --ca-file secrets/ca.crt --token-file secrets/operator/admin.token`;
    const token = run(`${admin} auth token create writer --produce orders`);
    run(`${admin} auth grant cert:reader --consume orders`);

    const tls = { caFile: join(folder, "secrets/ca.crt") };
    const tokenFile = join(folder, "secrets/operator/admin.token");
    await using administrator = new Client({ servers, tls, tokenFile });
    await administrator.admin.topics.create({ name: "orders" });
    await using nobody = new Client({ servers, tls });
    await assert.rejects(nobody.admin.topics.get({ name: "orders" }), because("CREDENTIALS_MISSING"));
    await using writer = new Client({ servers, tls, token });
    await (await writer.producer("orders")).send({ value: "secret" });
    await assert.rejects(writer.admin.topics.delete({ name: "orders" }), because("PERMISSION_DENIED"));
    const identity = { certFile: join(folder, "reader.crt"), keyFile: join(folder, "reader.key") };
    await using reader = new Client({ servers, tls: { ...tls, ...identity } });
    assert.deepEqual((await all(reader.reader("orders"))).map(readText), ["secret"]);
  } finally {
    node.kill("SIGKILL");
  }
}

const warnings: string[] = [];
const logger: kelda.Logger = { warn: (line) => warnings.push(line), error: (line) => warnings.push(line) };
const client = new Client({ servers: process.env.KELDA_SERVER ?? "", logger });
const topicId = await typed(client);
await log(client);
await queue(client, topicId);
await schemas(client.admin.schemas);
await client.admin.topics.delete({ name: topic });
await client.close();
assert.ok(warnings.length > 0, "a failed handler is logged");
await fixture();
const folder = mkdtempSync(join(tmpdir(), "kelda-release-"));
await secure(folder).finally(() => rmSync(folder, { recursive: true }));
console.log("the program of c5468ae has passed");
