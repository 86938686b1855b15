// Calls that are untidy but have always given the right result.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, packBatch } from "../src/index.js";
import { type SubscribeHello, TopicService } from "../src/proto.js";
import { connect, lease, producing, serve, subscribing, welcome } from "./support.js";

test("extra properties of records and options are ignored, with one warning each", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const servers = await serve(
    t,
    producing(async () => 7n),
  );
  const config = { servers, topic: "t", lingerMs: 0, timeout: 60, timeoutMs: 60_000 };
  await using client = new Client(config);
  const producer = await client.producer("t", config);
  const row = { id: 1, key: "k", value: "order", partition: 0 };
  for (const _ of [1, 2]) assert.equal((await producer.send(row, row)).offset, 7n);
  const lines = warn.mock.calls.map((call) => String(call.arguments[0]));
  assert.equal(lines.filter((line) => line.includes('"id" in a record')).length, 1);
  assert.equal(lines.filter((line) => line.includes('"topic"')).length, 2);
});

test("a tombstone that names its value may have extra properties", async (t) => {
  t.mock.method(console, "warn", () => {});
  const row = { id: 1, key: "k", value: undefined };
  assert.deepEqual(await packBatch([row]), await packBatch([{ key: "k" }]));
});

test("options may come from environment variables and conditions", async (t) => {
  const hellos: SubscribeHello[] = [];
  const broker = subscribing((hello) => {
    hellos.push(hello);
    return [welcome(), lease({})];
  });
  await using client = await connect(t, broker, { timeoutMs: "60000", tls: "" } as never);
  const loose: object = { concurrency: "2", leaseMs: "5000", topics: new Set(["t"]) };
  const member = client.member({ group: "g", mode: "queue", instanceId: "7", ...loose });
  await member.run(() => void member.close(), { signal: false as never });
  const { config, topics, instanceId } = hellos[0] ?? {};
  assert.deepEqual([config?.leaseMs, topics?.names, instanceId], [5000, ["t"], "7"]);
});

test("one description of a topic serves several admin calls", async (t) => {
  t.mock.method(console, "warn", () => {});
  const answer = ({ name }: { name: string }) => ({ topic: { name } });
  await using client = await connect(t, (router) =>
    router.service(TopicService, { createTopic: answer, getTopic: answer }),
  );
  const topic = { name: "t", partitionCount: 3, owner: "billing", id: 7 };
  assert.equal((await client.admin.topics.create(topic)).name, "t");
  assert.equal((await client.admin.topics.get(topic)).name, "t");
});
