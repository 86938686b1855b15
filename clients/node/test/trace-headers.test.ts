// This process has no SDK and no context manager.

import assert from "node:assert/strict";
import { test } from "node:test";
import { unpackBatch } from "../src/index.js";
import { Tracing } from "../src/tracing.js";
import { connect, lease, producing, subscribing, until, welcome } from "./support.js";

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
