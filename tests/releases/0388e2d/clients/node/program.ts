// A program of the release 0388e2d. It never changes, and must type-check and pass with every later
// library.

import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type * as kelda from "@kelda/client";
import {
  Client,
  CODES,
  KeldaError,
  Position,
  packBatch,
  partitionForKey,
  RejectError,
  unpackBatch,
} from "@kelda/client";
import { Boundary, DeadLetterReason, QuotaKind, QuotaScope } from "@kelda/client/proto";
import { type ProduceOptions, WebClient } from "@kelda/client/web";

const server = process.env.KELDA_SERVER ?? "";
const topic = `node-release-${Date.now()}`;
const compressions: kelda.Compression[] = ["none", "lz4", "zstd", "gzip"];
const values = compressions.map((name) => name.repeat(100));
// The partition of the key, among three.
const [key, partition] = ["otto", 2];
const signal = AbortSignal.timeout(120_000);
const call: kelda.CallOptions = { signal, timeoutMs: 60_000 };
const text = (bytes: Uint8Array | undefined) => new TextDecoder().decode(bytes);

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

async function withoutABroker() {
  assert.equal(partitionForKey(new TextEncoder().encode(key), 3), partition);
  const [record] = await unpackBatch(await packBatch([{ key, value: "v" }], "zstd"));
  assert.equal(text(record?.value), "v");
  const code: kelda.Code = CODES[14];
  const details: kelda.ErrorDetails = { reason: "NOT_READY", metadata: {}, retryAfterMs: 5 };
  assert.equal(new KeldaError(code, "gone", details).retryable, true);
  const tls: kelda.TlsOptions = { caFile: "missing", certFile: "missing", keyFile: "missing" };
  assert.throws(() => new Client({ servers: server, tls, tokenFile: "missing" }), /ENOENT/);
}

async function topics(admin: kelda.Topics) {
  const { id } = await admin.create({ name: topic, partitionCount: 2, replicationFactor: 1 }, call);
  assert.equal((await admin.addPartitions({ name: topic, partitionCount: 3 })).partitionCount, 3);
  const updateMask = { paths: ["retention_bytes"] };
  await admin.update({ name: topic, config: { retentionBytes: 1n << 30n }, updateMask });
  assert.equal((await admin.get({ name: topic })).config?.retentionBytes, 1n << 30n);
  assert.equal((await all(admin.list({ prefix: topic })))[0]?.id, id);
  const error: unknown = await admin.create({ name: topic }).catch((thrown) => thrown);
  const reason: kelda.Reason = "TOPIC_EXISTS";
  assert.ok(KeldaError.is(error, reason));
  assert.deepEqual(
    [error.code, error.reason, error.metadata.topic, error.retryable, error.retryAfterMs],
    ["ALREADY_EXISTS", reason, topic, false, undefined],
  );
}

async function produce(client: Client) {
  for (const [offset, compression] of compressions.entries()) {
    const options: kelda.ProducerOptions = {
      compression,
      lingerMs: 1,
      batchBytes: 4096,
      bufferBytes: 1 << 20,
      deliveryTimeoutMs: 60_000,
    };
    const producer: kelda.Producer = await client.producer(topic, options);
    const headers: kelda.Header<kelda.Bytes>[] = [{ key: "h", value: "v" }];
    const timestampMs = 1_800_000_000_000 + offset;
    const record: kelda.NewRecord = { key, value: values[offset], headers, timestampMs };
    const delivery: kelda.Delivery = await producer.enqueue(record, { signal });
    await producer.flush({ signal });
    const stored: kelda.RecordPosition = await delivery.result();
    assert.deepEqual([stored.partition, stored.offset], [partition, BigInt(offset)]);
    await producer.close({ timeoutMs: 60_000 });
  }
}

async function offsets(client: Client, from: kelda.Start, more: kelda.ReaderOptions = {}) {
  using reader: kelda.Reader = await client.reader(topic, {
    from,
    partitions: [partition],
    ...more,
  });
  return (await all(reader)).map((record) => record.offset);
}

async function read(client: Client) {
  const reader = await client.reader(topic, { from: "earliest", signal });
  const records: kelda.ConsumedRecord[] = await all(reader);
  assert.equal(records.length, 4);
  for (const [offset, it] of records.entries()) {
    assert.deepEqual(
      [it.topic, it.partition, it.offset, text(it.key), text(it.value), it.timestampMs],
      [topic, partition, BigInt(offset), key, values[offset], 1_800_000_000_000 + offset],
    );
    assert.deepEqual([it.headers[0]?.key, text(it.headers[0]?.value)], ["h", "v"]);
  }
  const position = Position.parse(reader.position.toString());
  reader.close();
  const copy = new Position(position.topicId, position.offsets);
  assert.equal(copy.toJSON(), `${position.topicId}:0=0,1=0,2=4`);
  assert.deepEqual(await offsets(client, { offset: 2n }), [2n, 3n]);
  assert.deepEqual(await offsets(client, { timestampMs: 1_800_000_000_003 }), [3n]);
  assert.deepEqual(await offsets(client, "latest"), []);
  const latest = { position: { case: "boundary", value: Boundary.LATEST } } as const;
  const ends = await client.admin.topics.listOffsets({ topic, position: latest });
  assert.equal(ends.offsets[partition]?.offset, 4n);
  return position;
}

/** Runs a member until its handler has had so many records, and returns their offsets and attempts. */
async function handle(member: kelda.Member, count: number, handler: kelda.Handler) {
  const seen: string[] = [];
  const stop = new AbortController();
  const counting = (record: kelda.ConsumedRecord, context: kelda.HandlerContext) => {
    if (seen.push(`${record.offset}/${context.attempt}`) === count) stop.abort();
    return handler(record, context);
  };
  await member.run(counting, { signal: stop.signal });
  await member.close();
  return seen;
}

async function log(client: Client) {
  const groups: kelda.Groups = client.admin.groups;
  const group = `${topic}-log`;
  const member = client.member({ group, topics: [topic], mode: "log", from: "earliest" });
  assert.deepEqual(await handle(member, 4, () => {}), ["0/1", "1/1", "2/1", "3/1"]);
  assert.ok((await groups.fetchOffsets({ group })).some(({ offset }) => offset === 4n));
  await groups.commitOffsets({ group, offsets: [{ topic, partition, offset: 3n }] });
  const target = { case: "position", value: { position: { case: "offset", value: 1n } } } as const;
  const [reset] = await groups.resetOffsets({ group, topic, partitions: [partition], target });
  assert.deepEqual([reset?.fromOffset, reset?.toOffset], [3n, 1n]);
  assert.equal((await all(groups.list({ prefix: group }))).length, 1);
  await groups.delete({ group });
  assert.deepEqual(await all(groups.list({ prefix: group })), []);
}

async function queue(client: Client, mode: kelda.Mode) {
  const { groups } = client.admin;
  const group = `${topic}-${mode}`;
  const notices: kelda.Notice[] = [];
  const options: kelda.MemberOptions = {
    group,
    topics: [topic],
    mode,
    concurrency: 2,
    prefetchRecords: 1,
    bufferBytes: 1 << 20,
    instanceId: "worker",
    sessionTimeoutMs: 60_000,
    leaseMs: 60_000,
    attemptsMax: 3,
    retryDelayMs: 10,
    onNotice: (notice) => notices.push(notice),
  };
  const seen = await handle(client.member(options), 5, ({ offset }, { attempt }) => {
    if (offset === 1n) throw new RejectError("unwanted");
    if (offset === 2n && attempt === 1) throw new Error("a planned failure");
  });
  assert.deepEqual(seen.sort(), ["0/1", "1/1", "2/1", "2/2", "3/1"]);
  assert.ok(notices.some((it) => it.type === "joined" && it.memberId && !it.resumed));
  assert.ok(notices.some((it) => it.type === "failed" && it.record.offset === 2n));
  assert.equal((await groups.describe({ group })).group?.config?.attemptsMax, 3);
  const filter = { reason: DeadLetterReason.REJECTED };
  while ((await all(groups.listDeadLetters({ group, filter }, call))).length === 0) {
    await setTimeout(20);
  }
  const letter = await groups.peekDeadLetter({ group, offset: 0n });
  assert.deepEqual([letter.sourceOffset, text(letter.record?.value)], [1n, values[1]]);
  assert.match(letter.detail, /unwanted/);
  assert.equal((await groups.update({ group, paused: true })).paused, true);
  return group;
}

async function resumeAndTrim(client: Client, from: Position, group: string) {
  using reader = await client.reader(topic, { from, follow: true, signal });
  assert.equal(await client.admin.groups.redriveDeadLetters({ group }), 1n);
  for await (const record of reader) {
    assert.deepEqual([record.offset, text(record.value)], [4n, values[1]]);
    break;
  }
  await using producer = await client.producer(topic);
  const to: kelda.SendOptions = { partition: 0 };
  const later = await producer.send({ deliverAtMs: Date.now() + 3_600_000, ttlMs: 7_200_000 }, to);
  await client.admin.groups.cancelScheduled({ group, topic, partition: 0, offset: later.offset });
  const records = { case: "beforeOffset", value: 4n } as const;
  await client.admin.topics.deleteRecords({ topic, partitions: [{ partition, records }] });
  const gaps: unknown[] = [];
  const onGap = (it: kelda.Gap) => gaps.push([it.topic, it.partition, it.fromOffset, it.toOffset]);
  assert.deepEqual(await offsets(client, { offset: 1n }, { onGap }), [4n]);
  assert.deepEqual(gaps, [[topic, partition, 1n, 4n]]);
}

async function manage(cluster: kelda.Cluster, quotas: kelda.Quotas) {
  const id = (await cluster.status(call)).node?.id;
  assert.equal((await cluster.listNodes())[0]?.id, id);
  assert.deepEqual((await cluster.assignmentPlan()).moves, []);
  assert.deepEqual((await cluster.rebalance()).moves, []);
  for await (const event of cluster.watch({ signal })) {
    const { type, update }: kelda.ClusterEvent = event;
    assert.deepEqual([type, update.nodes[0]?.id], ["state", id]);
    break;
  }
  const key = { scope: QuotaScope.TOPIC, name: topic, kind: QuotaKind.BYTES_IN };
  await quotas.set({ quota: { key, perSecond: 1n << 30n } });
  assert.ok((await quotas.list()).some(({ quota }) => quota?.key?.name === topic));
  await quotas.delete({ key });
  const unknown = { reason: "UNKNOWN_NODE" };
  await assert.rejects(cluster.drainNode({ nodeId: 999n }), unknown);
  await assert.rejects(cluster.removeNode({ nodeId: 999n }), unknown);
  await assert.rejects(cluster.transferLeadership({ topic, nodeId: 999n }), unknown);
}

async function web() {
  const connection: kelda.ConnectionOptions = { servers: `http://${server}` };
  using client = new WebClient(connection);
  const options: ProduceOptions = { partition: 1 };
  const [stored] = await client.produce(topic, [{ value: "web" }], options);
  assert.deepEqual([stored?.partition, stored?.offset], [1, 0n]);
  const [record] = await all(await client.reader(topic, { partitions: [1] }));
  assert.equal(text(record?.value), "web");
  await client.admin.topics.delete({ name: topic });
}

const token: kelda.TokenSource = (refused) => (refused ? "new" : "old");
const options: kelda.ClientOptions = { servers: [server], token, timeoutMs: 60_000 };
const client = new Client(options);
const admin: kelda.Admin = client.admin;
await withoutABroker();
await topics(admin.topics);
await produce(client);
const position = await read(client);
await log(client);
const group = await queue(client, "queue-by-key");
assert.equal(await admin.groups.purgeDeadLetters({ group }), 1n);
await resumeAndTrim(client, position, await queue(client, "queue"));
await manage(admin.cluster, admin.quotas);
await web();
await client.close();
console.log("the program of 0388e2d has passed");
