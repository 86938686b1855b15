// This process has no SDK and no context manager.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Output, unpackBatch } from "../src/index.js";
import { JobService, ProduceService, TableService, TransactionService } from "../src/proto.js";
import { Tracing } from "../src/tracing.js";
import { connect, lease, producing, refusal, subscribing, until, welcome } from "./support.js";

const TRACE = { traceparent: `00-${"1".repeat(32)}-${"2".repeat(16)}-01`, tracestate: "a=b" };

for (const hasApi of [true, false]) {
  test(`the records that a handler sends continue its trace (API: ${hasApi})`, async (t) => {
    if (!hasApi) t.mock.method(Tracing, "load", async () => Reflect.construct(Tracing, []));
    const sent: object[] = [];
    const storing = producing(async ({ payload }) => {
      for (const { headers } of payload.case === "batch" ? await unpackBatch(payload.value) : []) {
        sent.push(Object.fromEntries(headers.map((it) => [it.key, `${Buffer.from(it.value)}`])));
      }
      return 0n;
    });
    const headers = Object.entries(TRACE).map(([key, it]) => ({ key, value: Buffer.from(it) }));
    const delivering = subscribing(() => [welcome(), lease({ headers }, {})]);
    await using client = await connect(t, (router) => delivering(storing(router)));
    const producer = await client.producer("t");
    void client.member({ group: "g", mode: "queue", prefetchRecords: 2 }).run(async () => {
      await producer.send({ headers: [{ key: "traceparent", value: "own" }] });
      await producer.send({});
    });
    await until(() => sent.length === 4);
    assert.deepEqual(sent, [{ traceparent: "own" }, TRACE, { traceparent: "own" }, {}]);
  });
}

test("a record that is too large with the handler's trace goes without it", async (t) => {
  const sent: string[] = [];
  const note = (headers: { key: string }[] = []) => sent.push(headers.map((it) => it.key).join());
  const refuse = (record?: { headers: { key: string }[] }): never => {
    note(record?.headers);
    throw refusal(3, "RECORD_TOO_LARGE");
  };
  const headers = [{ key: "traceparent", value: Buffer.from(TRACE.traceparent) }];
  const storing = producing(async ({ payload }) => {
    if (payload.case === "batch") note((await unpackBatch(payload.value))[0]?.headers);
    return 0n;
  });
  const delivering = subscribing(() => [welcome(), lease({ headers })]);
  await using client = await connect(t, (router) =>
    delivering(storing(router))
      .rpc(ProduceService.method.produce, ({ payload }) =>
        refuse(payload.case === "recordSet" ? payload.value.records[0] : undefined),
      )
      .rpc(TableService.method.putKey, refuse)
      .rpc(TransactionService.method.transact, ({ appends }) => refuse(appends[0]?.records[0]))
      .rpc(JobService.method.addJob, ({ record }) => refuse(record)),
  );
  const producer = await client.producer("t");
  const record = { headers: [{ key: "own", value: "" }] };
  const sendAll = async () => {
    const tooLarge = { reason: "RECORD_TOO_LARGE" };
    await assert.rejects(client.append("t", [record]), tooLarge);
    await assert.rejects(client.kv("t").put("k", "v", record), tooLarge);
    await assert.rejects(client.transact({ outputs: [new Output("t", record)] }), tooLarge);
    const job = { topic: "t", group: "g", uniqueKey: "k", record };
    await assert.rejects(client.addJob(job), tooLarge);
    await producer.send({ ...record, value: "v".repeat(970) });
  };
  await new Promise((resolve) => {
    void client.member({ group: "g", mode: "queue" }).run(() => resolve(sendAll()));
  });
  await producer.flush();
  assert.deepEqual(sent, [...Array(4).fill(["own,traceparent", "own"]).flat(), "own"]);
});
