// A member through outages and up to its end, and what it tells of that.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Client, NackError } from "../src/index.js";
import { ConsumeService, RedeliveryCause } from "../src/proto.js";
import { connect, lease, recorder, refusal, serve, subscribing, welcome } from "./support.js";

const QUEUE = { group: "g", mode: "queue" } as const;

test("a member outlasts the client's timeout, unless it has a reconnect timeout", async (t) => {
  t.mock.method(Math, "random", () => 0);
  let hellos = 0;
  const broker = subscribing(function* () {
    if (++hellos === 1) yield welcome();
    // The clock jumps past the timeout.
    if (hellos === 2) skippedMs += 3_600_000;
    if (hellos < 5) throw refusal(14, "NOT_READY");
    yield* [welcome(), lease({})];
  });
  let skippedMs = 0;
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + skippedMs);
  const logger = recorder();
  await using client = await connect(t, broker, { logger });
  const member = client.member(QUEUE);
  await member.run(() => void member.close());
  assert.match(logger.lines.join("\n"), /^.*disconnected.*\n.*keeps trying.*\n.*joined again.*$/);
  hellos = 0;
  const limited = client.member({ ...QUEUE, reconnectTimeoutMs: 60_000 });
  await assert.rejects(
    limited.run(() => void limited.close()),
    { reason: "NOT_READY" },
  );
  assert.match(logger.lines.at(-1) ?? "", /member of g: ended: NOT_READY/);
});

for (const moment of ["joins", "reconnects", "has a stream that then breaks"]) {
  test(`a member leaves if it is closed while it ${moment}`, async (t) => {
    let [hellos, hasLeft] = [0, false];
    const stop = new AbortController();
    await using client = await connect(t, (router) =>
      router.rpc(ConsumeService.method.subscribe, async function* (requests) {
        const isFirst = ++hellos === 1;
        if (moment === "joins") stop.abort();
        yield { event: welcome() };
        if (isFirst && moment === "reconnects") throw refusal(14, "NOT_READY");
        for await (const _ of requests);
        if (isFirst && moment !== "joins") throw refusal(14, "NOT_READY");
        hasLeft = true;
      }),
    );
    const cue = moment === "reconnects" ? "disconnected" : "joined";
    const member = client.member({
      ...QUEUE,
      onNotice: ({ type }) => type === cue && stop.abort(),
    });
    await member.run(() => {}, { signal: stop.signal });
    assert.deepEqual([hasLeft, hellos], [true, moment === "joins" ? 1 : 2]);
  });
}

test("a member names its topics again, or it would get those of all others", async (t) => {
  const named: unknown[] = [];
  const broker = subscribing(function* ({ topics }) {
    if (named.push(topics?.names) > 1) throw refusal(9, "GROUP_MISMATCH");
    yield welcome();
    throw refusal(14, "NOT_READY");
  });
  await using client = await connect(t, broker);
  await assert.rejects(
    client.member({ ...QUEUE, topics: ["t"] }).run(() => {}),
    { reason: "GROUP_MISMATCH" },
  );
  assert.deepEqual(named, [["t"], ["t"]]);
});

test("gaps and failed handlers go to the console, without a flood", async (t) => {
  const logger = recorder();
  for (const level of ["warn", "error"] as const) t.mock.method(console, level, logger[level]);
  const gap = { case: "gap", value: { topic: "t", fromOffset: 10n, toOffset: 98n } } as const;
  const broker = subscribing(() => [welcome(), gap, lease(...Array(21).fill({}))]);
  await using client = new Client({ servers: await serve(t, broker) });
  const member = client.member({ ...QUEUE, prefetchRecords: 20 });
  await member.run(({ offset }) => {
    if (offset < 20n) throw new Error("bug");
    void member.close();
  });
  assert.equal(logger.lines.length, 7);
  assert.match(logger.lines.join(), /gap.*88 records.*offset 0 of t\/0: Error: bug.*15 more/s);
});

test("a deliberate nack is logged without a stack", async (t) => {
  const logger = recorder();
  const broker = subscribing(() => [welcome(), lease({})]);
  await using client = await connect(t, broker, { logger });
  const member = client.member(QUEUE);
  await member.run(() => {
    void member.close();
    throw new NackError("busy");
  });
  assert.match(logger.lines.join(), /NackError: busy$/);
});

test("a batch handler sees causes, and the signal of a close", async (t) => {
  const records = [{}, { offset: 1n, deliveryCount: 2, lastCause: RedeliveryCause.MEMBER_LOST }];
  const value = { topic: "t", leaseId: 1n, leaseLeftMs: 600_000n, records };
  const logger = recorder();
  await using client = await connect(
    t,
    subscribing(() => [welcome(), { case: "records", value }]),
    { logger },
  );
  const member = client.member(QUEUE);
  const seen: unknown[] = [];
  await member.runBatches(async (batch, { attempts, signal }) => {
    seen.push(batch.length, ...attempts.map((it) => `${it.attempt} ${it.lastCause}`));
    const aborted = once(signal, "abort");
    void member.close();
    await aborted;
    signal.throwIfAborted();
  });
  assert.deepEqual([seen, logger.lines], [[2, "1 undefined", "2 MEMBER_LOST"], []]);
});

test("the error of a callback ends the member, after the revoke", async (t) => {
  const broker = subscribing(() => [welcome(), { case: "assign", value: { partitions: [{}] } }]);
  await using client = await connect(t, broker);
  const onRevoke = t.mock.fn();
  const onAssign = () => Promise.reject(new RangeError());
  await assert.rejects(
    client.member({ group: "g", mode: "log", onAssign, onRevoke }).run(() => {}),
    RangeError,
  );
  assert.equal(onRevoke.mock.callCount(), 1);
});
