import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { ConnectRouter } from "@connectrpc/connect";
import { context, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { Client, packBatch, unpackBatch } from "../src/index.js";
import { Deferred } from "../src/net/scope.js";
import {
  type ConsumeRequest,
  ConsumeService,
  type LogRecord,
  type ProduceHello,
  ProduceService,
} from "../src/proto.js";
import { connect, forever, LIMITS, producing, refusal, serve, status } from "./support.js";

const SPAN = { traceId: "1".repeat(32), spanId: "2".repeat(16), traceFlags: 1 };
const TRACEPARENT = `00-${SPAN.traceId}-${SPAN.spanId}-01`;
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());

test("a producer repeats an append on a new stream, and a large record fails alone", async (t) => {
  const sequences: bigint[] = [];
  const broker = producing(async ({ sequence }) => {
    if (sequences.push(sequence) === 2) throw refusal(14, "NOT_READY");
    return sequence;
  });
  await using client = await connect(t, broker);
  const producer = await client.producer("t");
  await producer.send({});
  await assert.rejects(producer.send({ value: "x".repeat(1000) }), { code: "INVALID_ARGUMENT" });
  assert.deepEqual(await producer.send({}), { partition: 0, offset: 1n });
  assert.deepEqual(sequences, [0n, 1n, 1n]);
});

test("a full buffer holds records back, and ends the linger", async (t) => {
  const [arrived, gate] = [new Deferred(), new Deferred()];
  const broker = producing(({ sequence }) => {
    arrived.resolve();
    return gate.promise.then(() => sequence);
  });
  await using client = await connect(t, broker);
  const producer = await client.producer("t", {
    bufferBytes: 1,
    lingerMs: 3_600_000,
    deliveryTimeoutMs: 7_200_000,
  });
  await producer.enqueue({});
  const waiting = producer.enqueue({});
  await arrived.promise;
  assert.equal(await Promise.race([waiting, setImmediate("waits")]), "waits");
  gate.resolve();
  await producer.flush();
  assert.equal((await (await waiting).result()).offset, 1n);
});

test("a small record does not pass a large one that waits for room", async (t) => {
  await using client = await connect(
    t,
    producing(async ({ sequence }) => sequence),
  );
  const producer = await client.producer("t", { bufferBytes: 100, batchBytes: 1 });
  const sends = [1, 200, 1].map((size) => producer.send({ value: "x".repeat(size) }));
  assert.deepEqual(
    (await Promise.all(sends)).map(({ offset }) => offset),
    [0n, 1n, 2n],
  );
});

test("after a refused batch, a producer goes on in the next epoch of the same topic", async (t) => {
  const hellos: ProduceHello[] = [];
  await using client = await connect(t, (router) =>
    router.rpc(ProduceService.method.produceStream, async function* (requests) {
      for await (const { message } of requests) {
        if (message.case === "hello") {
          hellos.push(message.value);
          const value = { window: 1, partitionCount: 1, limits: LIMITS, topicId: 7n };
          yield { message: { case: "welcome", value } };
        } else if (message.case === "append") {
          if (hellos.length > 1) throw refusal(9, "TOPIC_REPLACED");
          const result = { case: "error", value: status(3, "INVALID_FIELD") } as const;
          const value = { correlationId: message.value.correlationId, result };
          yield { message: { case: "ack", value } };
        }
      }
    }),
  );
  const producer = await client.producer("t");
  await assert.rejects(producer.send({}), { reason: "INVALID_FIELD" });
  await assert.rejects(producer.send({}), { reason: "TOPIC_REPLACED" });
  const [first, second] = hellos;
  assert.deepEqual(
    [second?.sessionId, second?.sessionEpoch, second?.topicId],
    [first?.sessionId, 1, 7n],
  );
});

test("a close gives the records up at its deadline", async (t) => {
  await using client = await connect(
    t,
    producing(() => forever),
  );
  const producer = await client.producer("t", { bufferBytes: 1 });
  const sends = [1, 2].map(() => assert.rejects(producer.send({}), { code: "CANCELLED" }));
  await assert.rejects(producer.close({ timeoutMs: 20 }), { code: "DEADLINE_EXCEEDED" });
  await Promise.all(sends);
  await assert.rejects(producer.send({}), { code: "FAILED_PRECONDITION" });
});

test("a flush tells of a failure that nobody waits for", async (t) => {
  await using client = await connect(
    t,
    producing(() => Promise.reject(refusal(5, "UNKNOWN_TOPIC"))),
  );
  const producer = await client.producer("t");
  await producer.enqueue({});
  await assert.rejects(producer.flush(), { reason: "UNKNOWN_TOPIC" });
  await assert.rejects(producer.send({}), { reason: "UNKNOWN_TOPIC" });
});

test("the close of a client tells of records that a failed producer has lost", async (t) => {
  const client = await connect(
    t,
    producing(() => Promise.reject(refusal(5, "UNKNOWN_TOPIC"))),
  );
  const producer = await client.producer("t");
  await producer.enqueue({});
  await assert.rejects(producer.send({}), { reason: "UNKNOWN_TOPIC" });
  await assert.rejects(client.close(), { reason: "UNKNOWN_TOPIC" });
});

test("a producer keeps within the limits of its latest welcome", async (t) => {
  const limits = { ...LIMITS };
  const broker = producing(async ({ sequence }) => {
    if (limits.batchBytesMax === 100) return sequence * 10n;
    limits.batchBytesMax = 100;
    throw refusal(14, "NOT_READY");
  }, limits);
  await using client = await connect(t, broker);
  const producer = await client.producer("t");
  await producer.send({});
  const sends = [1, 2].map(() => producer.send({ value: "x".repeat(60) }));
  const offsets = (await Promise.all(sends)).map(({ offset }) => offset);
  assert.deepEqual(offsets, [10n, 20n]);
  await assert.rejects(producer.send({ value: "x".repeat(100) }), { code: "INVALID_ARGUMENT" });
});

test("a record that is due too late fails alone", async (t) => {
  await using client = await connect(
    t,
    producing(async () => 0n),
  );
  const producer = await client.producer("t");
  const inDays = (days: number) => producer.send({ deliverAtMs: Date.now() + days * 86_400_000 });
  await Promise.all([inDays(365), assert.rejects(inDays(367), { code: "INVALID_ARGUMENT" })]);
});

test("records that cannot outlast the broker's delay fail at once, also later ones", async (t) => {
  const broker = producing(() => Promise.reject(refusal(8, "DISK_FULL", 7_200_000)));
  await using client = await connect(t, broker);
  const producer = await client.producer("t", { deliveryTimeoutMs: 3_600_000 });
  await assert.rejects(producer.send({}), { reason: "DISK_FULL" });
  await assert.rejects(producer.send({}), { reason: "DISK_FULL" });
});

test("a record gets the current trace context, unless it has one", async (t) => {
  const records: LogRecord[] = [];
  const broker = producing(async ({ payload }) => {
    if (payload.case === "batch") records.push(...(await unpackBatch(payload.value)));
    return 0n;
  });
  await using client = await connect(t, broker);
  const producer = await client.producer("t");
  await producer.send({});
  await context.with(trace.setSpanContext(ROOT_CONTEXT, SPAN), async () => {
    await producer.send({});
    await producer.send({ headers: [{ key: "traceparent", value: "own" }] });
  });
  const values = records.map(({ headers }) =>
    headers.map((it) => Buffer.from(it.value).toString()),
  );
  assert.deepEqual(values, [[], [TRACEPARENT], ["own"]]);
});

test("a reader gives a silent stream up, and resumes with the topic's id", async (t) => {
  const requests: ConsumeRequest[] = [];
  await using client = await connect(t, (router) =>
    router.rpc(ConsumeService.method.consume, async function* (request) {
      requests.push(request);
      const offset = BigInt(request.partitions[0]?.start?.position.value ?? 0);
      const started = { topicId: 7n, heartbeatIntervalMs: 30, positions: [{ nextOffset: offset }] };
      yield { event: { case: "started", value: started } };
      yield {
        event: { case: "records", value: { records: [{ offset }], nextOffset: offset + 1n } },
      };
      await forever;
    }),
  );
  const reader = await client.reader("t", { follow: true });
  const offsets = [];
  for await (const { offset } of reader) if (offsets.push(offset) === 2) reader.close();
  assert.deepEqual([offsets, `${reader.position}`], [[0n, 1n], "7:0=2"]);
  const last = requests.at(-1);
  assert.deepEqual([last?.topicId, last?.allPartitions, last?.start], [7n, true, undefined]);
});

test("ending the iterator ends a reader that waits for records", async (t) => {
  await using client = await connect(t, (router) =>
    router.rpc(ConsumeService.method.consume, async function* () {
      yield { event: { case: "started", value: { heartbeatIntervalMs: 600_000 } } };
      await forever;
    }),
  );
  const iterator = (await client.reader("t"))[Symbol.asyncIterator]();
  const [next] = await Promise.all([iterator.next(), iterator.return?.()]);
  assert.equal(next.done, true);
});

test("within a message, a reader keeps the order of its calls, and ends at a close or at damage", async (t) => {
  const batch = await packBatch([{}, {}, {}, {}]);
  await using client = await connect(t, (router) =>
    router.rpc(ConsumeService.method.consume, async function* () {
      yield {
        event: { case: "started", value: { heartbeatIntervalMs: 600_000, positions: [{}] } },
      };
      yield {
        event: {
          case: "records",
          value: { batches: [{ batch }, { batch: { ...batch, crc32c: 0 } }] },
        },
      };
      await forever;
    }),
  );
  for (const isClosed of [true, false]) {
    const reader = await client.reader("t", { follow: true });
    const iterator = reader[Symbol.asyncIterator]();
    const next = async () => (await iterator.next()).value?.offset;
    assert.deepEqual(await Promise.all([next().then(next), next()]), [2n, 1n]);
    if (isClosed) {
      reader.close();
    } else {
      assert.equal(await next(), 3n);
      await assert.rejects(next(), { code: "DATA_LOSS" });
    }
    assert.equal(await next(), undefined);
  }
});

test("a reader refuses a start that it does not know", async (t) => {
  await using client = await connect(t, () => {});
  for (const from of ["7:0=1" as "latest", { timestampMs: Number.NaN }]) {
    await assert.rejects(client.reader("t", { from }), { code: "INVALID_ARGUMENT" });
  }
});

test("a close ends a reader that waits for a new token", async (t) => {
  const asked = new Deferred();
  const token = (refused: boolean) => {
    if (refused) asked.resolve();
    return refused ? forever : "old";
  };
  const broker = (router: ConnectRouter) =>
    router.rpc(ConsumeService.method.consume, async function* () {
      yield { event: { case: "started", value: { heartbeatIntervalMs: 600_000 } } };
      throw refusal(16, "");
    });
  await using client = await connect(t, broker, { token });
  const reader = await client.reader("t");
  const next = reader[Symbol.asyncIterator]().next();
  await asked.promise;
  reader.close();
  assert.equal((await next).done, true);
});

test("a member resumes without ending its silent stream, and ends the last to leave", async (t) => {
  const tokens: string[] = [];
  const resets: number[] = [];
  let hasLeft = false;
  const broker = (router: ConnectRouter) =>
    router.rpc(ConsumeService.method.subscribe, async function* (requests) {
      for await (const { message } of requests) {
        if (message.case === "settle") {
          yield {
            event: { case: "confirm", value: { correlationId: message.value.correlationId } },
          };
        }
        if (message.case !== "hello") continue;
        const resumed = tokens.push(message.value.resumeToken) > 1;
        const silenceMsMax = resumed ? 600_000 : 50;
        yield {
          event: {
            case: "welcome",
            value: { resumed, resumeToken: "r", heartbeatIntervalMs: 1000, silenceMsMax },
          },
        };
        const record = { headers: [{ key: "traceparent", value: Buffer.from(TRACEPARENT) }] };
        const value = { leaseId: 1n, leaseLeftMs: 600_000n, records: [{ record }] };
        if (resumed) yield { event: { case: "records", value } };
      }
      hasLeft = tokens.length > 1;
    });
  const servers = await serve(t, broker, (stream, path) => {
    if (path.endsWith("/Subscribe")) stream.once("end", () => resets.push(stream.rstCode ?? 0));
  });
  await using client = new Client({ servers });
  const stop = new AbortController();
  let traceId: string | undefined;
  const handler = () => {
    traceId = trace.getSpanContext(context.active())?.traceId;
    stop.abort();
  };
  await client.member({ group: "g", mode: "queue" }).run(handler, { signal: stop.signal });
  assert.deepEqual([tokens, hasLeft, traceId], [["", "r"], true, SPAN.traceId]);
  // Only the last stream has ended without a reset.
  assert.equal(resets.filter((code) => code === 0).length, 1);
});
