// A program of the release d052bfb (0.4). It never changes, and must type-check and pass with every
// later library.

import assert from "node:assert/strict";
import type * as kelda from "@kelda/client";
import { Client, jsonValue, KeldaError, Output, readJsonExact, readText } from "@kelda/client";

const topic = `node-release-${Date.now()}`;
const [users, group] = [`${topic}-users`, `${topic}-queue`];
const signal = AbortSignal.timeout(120_000);

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

async function appends(client: Client) {
  const options: kelda.AppendOptions = { partition: 0, idempotencyKey: "once", expectedOffset: 0n };
  for (const isRepeat of [false, true]) {
    await client.admin.topics.create({ name: topic, partitionCount: 1, ifNotExists: true });
    const done: kelda.Appended = await client.append(topic, [{ value: "later", delayMs: 3_600_000 }], options);
    assert.deepEqual([done.receipts[0]?.offset, done.duplicate], [0n, isRepeat]);
  }
}

async function keys(client: Client) {
  await client.admin.topics.create({ name: users, partitionCount: 1, config: { compact: true, keyIndex: true } });
  const kv: kelda.KeyValue = client.kv(users);
  const first = await kv.put("ada", "one", { ifAbsent: true });
  const second = await kv.put("ada", jsonValue(2n ** 60n), { ifRevision: first, ttlMs: 3_600_000 });
  await assert.rejects(
    kv.delete("ada", { ifRevision: first }),
    (error) => KeldaError.is(error, "REVISION_MISMATCH") && error.revision === second,
  );
  const entry: kelda.Entry | undefined = await kv.get("ada");
  assert.ok(entry);
  assert.deepEqual([readJsonExact(entry), entry.revision, entry.expired], [2n ** 60n, second, false]);
  for (const entries of [kv.list("a"), kv.revisions("ada", { after: first })]) {
    assert.deepEqual((await all(entries)).map((it) => it.revision), [second]);
  }
  await kv.delete("ada", { ifPresent: true });
  assert.equal(await kv.get("ada"), undefined);
}

async function transaction(client: Client) {
  const request: kelda.Transaction = {
    outputs: [new Output(users, { key: "bob", value: "new" })],
    conditions: [{ topic: users, partition: 0, condition: { case: "ifEndOffset", value: 3n } }],
    idempotencyKey: users,
  };
  for (const isRepeat of [false, true]) {
    const done = await client.transact(request);
    assert.deepEqual([done.receipts[0]?.offset, done.duplicate], [3n, isRepeat]);
  }
}

async function jobs(client: Client) {
  const { groups, schedules } = client.admin;
  await groups.create({ group, topics: { names: [topic] }, mode: "queue", config: { attemptsMax: 50 }, ifNotExists: true });
  const job: kelda.UniqueJob = { topic, group, uniqueKey: "mail", record: { value: "now" } };
  for (const isNew of [true, false]) assert.equal((await client.addJob(job)).added, isNew);
  const member = client.member({ group, topics: [topic], mode: "queue", followDeclaredFilter: true });
  const running = member.transform(({ value }) => [new Output(users, { key: "copy", value })]);
  for await (const event of client.kv(users).watch({ prefix: "c", signal })) {
    if (event.type !== "entry") continue;
    assert.equal(readText(event.entry), "now");
    break;
  }
  await member.close();
  await running;
  await schedules.put({ topic, name: "daily", config: { cron: "0 0 * * *", record: {} } });
  await schedules.pause({ topic, name: "daily" });
  assert.deepEqual((await all(schedules.list({ topic }))).map((it) => it.paused), [true]);
  await schedules.delete({ topic, name: "daily" });
}

async function localTable(client: Client) {
  using table: kelda.Table = await client.table(users);
  await table.sync();
  const bob = table.get("bob");
  assert.deepEqual([bob && readText(bob), table.size, table.isCurrent], ["new", 2, true]);
  assert.equal((await all(await client.reader(users, { skipDamaged: true }))).at(-1)?.offset, 4n);
  await client.admin.topics.compact({ topic: users });
  assert.equal((await client.admin.topics.describeTable({ topic: users })).partitions.length, 1);
}

const client = Client.fromEnv();
for (const part of [appends, keys, transaction, jobs, localTable]) await part(client);
for (const name of [topic, users]) await client.admin.topics.delete({ name });
await client.close();
console.log("the program of d052bfb has passed");
