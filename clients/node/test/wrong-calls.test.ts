// The calls of plain JavaScript, which no compiler has seen.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, packBatch, partitionForKey } from "../src/index.js";
import { consumed } from "../src/record.js";
import { WebClient } from "../src/web.js";
import { connect, producing, serve } from "./support.js";

const INVALID = { code: "INVALID_ARGUMENT" };

async function refuses(call: (wrong: never) => unknown, ...values: unknown[]) {
  for (const [index, value] of values.entries()) {
    await assert.rejects(async () => call(value as never), INVALID, `${call} with value ${index}`);
  }
}

test("no way to write takes a record of a wrong shape", async (t) => {
  const servers = await serve(
    t,
    producing(async () => 0n),
  );
  await using client = new Client({ servers });
  using web = new WebClient({ servers: `http://${servers}`, timeoutMs: 1000 });
  const producer = await client.producer("t");
  const wrong = [
    ...["order", 7, null, undefined, Buffer.from("order"), [], [{ value: "order" }]],
    ...[new Map(), Promise.resolve({}), new (class Order {})()],
    ...[{ messages: [] }, { key: "k", data: "order" }, { value: "order", partition: 0 }],
    ...[
      { id: 7 },
      { value: "order", ttl: 5 },
      { value: "order", delay: 5 },
      { value: "order", delayMs: -5 },
    ],
    ...[{ value: { id: 7 } }, { value: new Uint16Array(1) }, { key: 7 }, { value: null }],
    ...[{ headers: { a: "b" } }, { headers: [["a", "b"]] }, { headers: [{ key: "a", val: "b" }] }],
    ...[{ deliverAtMs: new Date() }, { timestampMs: 0.5 }, { ttlMs: "5" }],
  ];
  await refuses((it) => producer.send(it), ...wrong);
  await refuses((it) => packBatch([it]), ...wrong);
  await refuses((it) => web.produce("t", [it]), ...wrong);
  await refuses((it) => web.produce("t", it), { value: "order" });
  await refuses((it) => partitionForKey(it, 3), 7);
});

test("a record that was read, and the options of a call, fit a send", async (t) => {
  await using client = await connect(
    t,
    producing(async () => 7n),
  );
  const call = { signal: new AbortController().signal, timeoutMs: 60_000 };
  const producer = await client.producer("t", call);
  assert.equal((await producer.send(consumed("other", 3, 9n, undefined), call)).offset, 7n);
});

test("options of a wrong name or type fail at the call", async (t) => {
  const servers = await serve(
    t,
    producing(async () => 0n),
  );
  await using client = new Client({ servers });
  const producer = await client.producer("t");
  const member = (more: object = {}) => client.member({ group: "g", mode: "queue", ...more });
  await refuses(
    (it) => new Client(it),
    servers,
    { servers, ssl: true },
    { servers, tls: { ca: "" } },
  );
  await refuses((it) => new WebClient(it), { servers: `http://${servers}`, tokenFile: "token" });
  await refuses((it) => client.producer(it), { topic: "t" });
  await refuses((it) => client.producer("t", it), { linger: 5 }, { lingerMs: "5 ms" });
  await refuses(
    (it) => producer.send({}, it),
    () => {},
    { key: "k" },
    { partition: -1 },
  );
  await refuses((it) => producer.flush(it), 500, { singal: AbortSignal.abort() });
  await refuses((it) => producer.close(it), { timeout: 500 });
  await refuses((it) => client.reader("t", it), { fromBeginning: false }, { follow: "no" });
  await refuses(member, { concurency: 2 }, { concurrrency: 2 }, { maxAttempts: 2 });
  await refuses(member, { topic: "t" }, { group: undefined }, { leaseMs: 30 }, { onAssign() {} });
  await refuses(
    (it) => member().run(it),
    undefined,
    { eachMessage() {} },
    async function* () {},
  );
  await refuses((it) => member().run(() => {}, it), AbortSignal.abort(), { concurrency: 2 });
  await refuses((it) => member().runBatches(() => {}, it), { batchRecords: 0 });
  await producer.send({});
});

test("an admin request with a wrong field is not sent", async (t) => {
  await using client = await connect(t, () => {});
  const { topics, groups } = client.admin;
  await refuses((it) => topics.create(it), "t", { partitions: 3 }, { config: { retention: 1 } });
  await refuses(
    (it) => groups.resetOffsets(it),
    { dry_run: true },
    { dyrRun: true },
    { dry: true },
    { preview: true },
    { partition: 1 },
    { force: "false" },
    { target: "latest" },
    { target: { case: "latest" } },
    { partitions: 1 },
  );
  await refuses((it) => topics.create(it), { retentionMs: 1n }, { dryRun: true });
  await refuses((it) => topics.deleteRecords(it), { dryRun: true });
  await refuses((it) => groups.purgeDeadLetters(it), { filter: {} }, { before: 5n });
  await refuses((it) => groups.commitOffsets(it), { offsets: [{ topic: 7 }] });
  await refuses((it) => groups.redriveDeadLetters(it), { reason: 1 });
  await refuses((it) => topics.list(it).next(), { startsWith: "a" });
  await refuses((it) => topics.get({}, it), { timeout: 5 });
});
