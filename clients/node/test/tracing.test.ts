import assert from "node:assert/strict";
import { test } from "node:test";
import {
  context,
  createTraceState,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  trace,
} from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { unpackBatch } from "../src/index.js";
import type { LogRecord } from "../src/proto.js";
import { connect, lease, producing, subscribing, welcome } from "./support.js";

const exporter = new InMemorySpanExporter();
const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());

test("under the SDK, a trace goes from the caller over the record to the handler", async (t) => {
  const records: LogRecord[] = [];
  const storing = producing(async ({ payload }) => {
    if (payload.case === "batch") records.push(...(await unpackBatch(payload.value)));
    return 0n;
  });
  const delivering = subscribing(() => [welcome(), lease(...records)]);
  await using client = await connect(t, (router) => delivering(storing(router)));
  const producer = await client.producer("t");
  const traceState = createTraceState("a=b");
  const caller = { traceId: "1".repeat(32), spanId: "2".repeat(16), traceFlags: 1, traceState };
  await context.with(trace.setSpanContext(ROOT_CONTEXT, caller), () => producer.send({}));
  await assert.rejects(producer.send({ ttlMs: 0 }));
  const member = client.member({ group: "g", mode: "queue" });
  let current: string | undefined;
  await member.run(() => {
    current = trace.getActiveSpan()?.spanContext().spanId;
    void member.close();
    throw new RangeError("boom");
  });
  await provider.forceFlush();

  const [sent, refused, processed, ...rest] = exporter.getFinishedSpans();
  assert.ok(sent && refused && processed && rest.length === 0);
  assert.deepEqual(
    [sent, refused, processed].map(({ name, kind, status }) => [name, kind, status.code]),
    [
      ["send t", SpanKind.PRODUCER, SpanStatusCode.UNSET],
      ["send t", SpanKind.PRODUCER, SpanStatusCode.ERROR],
      ["process t", SpanKind.CONSUMER, SpanStatusCode.ERROR],
    ],
  );
  assert.equal(sent.parentSpanContext?.spanId, caller.spanId);
  assert.equal(processed.parentSpanContext?.spanId, sent.spanContext().spanId);
  assert.equal(processed.links[0]?.context.spanId, sent.spanContext().spanId);
  assert.equal(processed.spanContext().traceState?.get("a"), "b");
  assert.equal(processed.spanContext().spanId, current);
  assert.deepEqual(processed.attributes, {
    "messaging.system": "kelda",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": "t",
    "messaging.destination.partition.id": "0",
    "messaging.consumer.group.name": "g",
    "error.type": "RangeError",
  });
});
