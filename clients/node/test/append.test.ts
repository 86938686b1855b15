// Appends, and records that are due later.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type AppendOptions, unpackBatch } from "../src/index.js";
import { type LogRecord, type ProduceRequest, ProduceService, TopicService } from "../src/proto.js";
import { connect, producing, refusal } from "./support.js";

const HOUR_MS = 3_600_000;

test("an append with an unknown outcome is repeated only with a key", async (t) => {
  const requests: ProduceRequest[] = [];
  await using client = await connect(t, (router) =>
    router.rpc(ProduceService.method.produce, (request) => {
      if (requests.push(request) < 3) throw refusal(14, "NO_LEADER");
      return { partitions: [{ partition: 2, baseOffset: 0n, recordCount: 1, duplicate: true }] };
    }),
  );
  await assert.rejects(client.append("t", [{}]), { reason: "NO_LEADER" });
  const options = { partition: 2, idempotencyKey: "k", expectedOffset: 0n };
  const receipts = [{ partition: 2, offset: 0n }];
  assert.deepEqual(await client.append("t", [{}], options), { receipts, duplicate: true });
  assert.deepEqual([requests[2]?.idempotencyKey, requests[2]?.expectedOffset], ["k", 0n]);
});

test("an append refuses options that would protect nothing", async (t) => {
  await using client = await connect(t, () => {});
  await assert.rejects(client.append("t", []), { code: "INVALID_ARGUMENT" });
  for (const options of [
    { idempotencyKey: "" },
    { idempotencyKey: "ä".repeat(128) },
    { idempotency: "k" },
    { expectedOffset: 0n },
    { partition: 0, expectedOffset: -1n },
    { partition: 0, expectedOffset: "" },
  ]) {
    const appended = client.append("t", [{}], options as AppendOptions);
    await assert.rejects(appended, { code: "INVALID_ARGUMENT" });
  }
});

test("a delay beyond the retention fails alone, and sends keep their order", async (t) => {
  const stored: LogRecord[] = [];
  await using client = await connect(t, (router) => {
    const config = { retentionMs: BigInt(2 * HOUR_MS) };
    router.rpc(TopicService.method.getTopic, () => ({ topic: { config } }));
    producing(async ({ payload }) => {
      if (payload.case === "batch") stored.push(...(await unpackBatch(payload.value)));
      return 0n;
    })(router);
  });
  const producer = await client.producer("t");
  const before = Date.now();
  await Promise.all([
    producer.send({ delayMs: HOUR_MS }),
    assert.rejects(producer.send({ delayMs: 3 * HOUR_MS }), { code: "INVALID_ARGUMENT" }),
    producer.send({ value: "now" }),
    producer.close(),
  ]);
  const [due, ...others] = stored.map((it) => it.deliverAtMs);
  const sentAt = Number(due) - HOUR_MS;
  assert.ok(sentAt >= before && sentAt <= Date.now());
  assert.deepEqual(others, [undefined]);
});
