import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Connection } from "../src/net/connection.js";
import { Deferred } from "../src/net/scope.js";
import { ConsumeService } from "../src/proto.js";
import { connect, forever, lease, producing, refusal, subscribing, welcome } from "./support.js";

const QUEUE = { group: "g", mode: "queue", concurrency: 2 } as const;

function block(durationMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs);
}

test("a member stays away from a node for the delay of its drain", async (t) => {
  const times: number[] = [];
  const broker = subscribing(function* () {
    if (times.push(performance.now()) > 1) throw refusal(9, "MEMBER_FENCED");
    yield welcome();
    yield { case: "drain", value: { retryAfterMs: 300n } };
    throw refusal(14, "NOT_READY");
  });
  await using client = await connect(t, broker);
  await assert.rejects(
    client.member(QUEUE).run(() => {}),
    { reason: "MEMBER_FENCED" },
  );
  assert.ok(Number(times[1]) - Number(times[0]) >= 300);
});

test("the close of a client waits for the handlers of a failed member", async (t) => {
  const [started, gate] = [new Deferred(), new Deferred()];
  const broker = subscribing(async function* () {
    yield* [welcome(), lease({})];
    await started.promise;
    throw refusal(9, "MEMBER_FENCED");
  });
  const client = await connect(t, (router) => producing(async () => 7n)(broker(router)));
  const producer = await client.producer("t");
  const request = t.mock.method(Connection.prototype, "request");
  let offset: bigint | undefined;
  const run = client.member(QUEUE).run(async () => {
    started.resolve();
    await gate.promise;
    ({ offset } = await producer.send({}));
  });
  const failed = assert.rejects(run, { reason: "MEMBER_FENCED" });
  await started.promise;
  const stream = await request.mock.calls.at(-1)?.result;
  // The member frees its stream when it has failed.
  if (!stream?.destroyed) await new Promise((resolve) => stream?.once("close", resolve));
  const closed = client.close();
  await setImmediate();
  gate.resolve();
  await Promise.all([failed, closed]);
  assert.equal(offset, 7n);
});

test("the event loop turns after a handler that has blocked it", async (t) => {
  await using client = await connect(
    t,
    subscribing(() => [welcome(), lease({}, {})]),
  );
  const member = client.member(QUEUE);
  const events: string[] = [];
  await member.run(({ offset }) => {
    events.push(`handler ${offset}`);
    if (offset === 1n) return void member.close();
    void setImmediate().then(() => events.push("turn"));
    // This uses the whole rest up, as a busy machine may.
    queueMicrotask(() => block(5));
    block(30);
  });
  assert.deepEqual(events, ["handler 0", "turn", "handler 1"]);
});

test("no handler starts on a stream that may be dead after a blocking one", async (t) => {
  let hasBlocked = false;
  const broker = subscribing(function* () {
    if (hasBlocked) throw refusal(9, "MEMBER_FENCED");
    yield* [welcome({ silenceMsMax: 200 }), lease({}, {})];
  });
  await using client = await connect(t, broker);
  const offsets: bigint[] = [];
  const run = client.member(QUEUE).run(({ offset }) => {
    offsets.push(offset);
    block(210);
    hasBlocked = true;
  });
  await assert.rejects(run, { reason: "MEMBER_FENCED" });
  assert.deepEqual(offsets, [0n]);
});

test("no handler starts after another has closed the member", async (t) => {
  await using client = await connect(
    t,
    subscribing(() => [welcome(), lease({}, {})]),
  );
  const member = client.member(QUEUE);
  const handler = t.mock.fn(() => void member.close());
  await member.run(handler);
  assert.equal(handler.mock.callCount(), 1);
});

test("a member that is closed before it runs does not join", async (t) => {
  await using client = await connect(t, () => {});
  await client.member(QUEUE).run(() => {}, { signal: AbortSignal.abort() });
});

test("a closed member waits for its confirms no longer than the client's timeout", async (t) => {
  const broker = subscribing(async function* () {
    yield* [welcome(), lease({})];
    await forever;
  });
  await using client = await connect(t, broker, { timeoutMs: 300 });
  const member = client.member(QUEUE);
  await assert.rejects(
    member.run(() => void member.close()),
    { code: "DEADLINE_EXCEEDED" },
  );
});

test("a member without work sends heartbeats", async (t) => {
  let heartbeats = 0;
  await using client = await connect(t, (router) =>
    router.rpc(ConsumeService.method.subscribe, async function* (requests) {
      yield { event: welcome({ heartbeatIntervalMs: 10 }) };
      for await (const { message } of requests) {
        if (message.case === "heartbeat" && ++heartbeats === 2) throw refusal(9, "MEMBER_FENCED");
      }
    }),
  );
  await assert.rejects(
    client.member(QUEUE).run(() => {}),
    { reason: "MEMBER_FENCED" },
  );
});
