// Long, hung, stopped, fast and batch handlers, on a clock that the test sets.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeldaError, type MemberOptions, NackError, RejectError } from "../src/index.js";
import type { Task } from "../src/member/task.js";
import { Play } from "./play.js";

const LONG = { leaseLeftMs: 100_000_000n };
const FAILURE = { error: new Error("boom") };
const isSignalled = (task: Task) => task.context().signal.aborted;

function revoke(play: Play) {
  play.take({
    case: "revoke",
    value: { partitions: [{ topic: "t", epoch: 1n }], timeoutMs: 5000n },
  });
}

/** Runs records of this duration, and returns the prefetch after them. */
function handle(play: Play, count: number, durationMs: number, failure?: typeof FAILURE) {
  for (let offset = 0; offset < count; offset++) {
    play.records([offset], LONG);
    const [task] = play.start(offset);
    play.now += durationMs;
    play.finish(task, failure);
  }
  return play.session.work.prefetch.records;
}

test("the processing timeout is the default of the revoke timeout and the extension limit", () => {
  const limits = (options: Partial<MemberOptions>) => {
    const { hello, settings } = new Play({ mode: "log", ...options }).session;
    return [hello.processingTimeoutMs, hello.revokeTimeoutMs, settings.extensionLimitMs];
  };
  assert.deepEqual(limits({}), [300_000, 300_000, 3_600_000]);
  assert.deepEqual(limits({ processingTimeoutMs: 3_600_000 }), [3_600_000, 3_600_000, 3_600_000]);
  assert.deepEqual(limits({ processingTimeoutMs: 3_600_001 }), [3_600_001, 0, 3_600_001]);
  assert.deepEqual(limits({ revokeTimeoutMs: 500, extensionLimitMs: 7 }), [300_000, 500, 7]);
});

test("log: a revoke signals its handler alone, which may give up without ending the member", () => {
  const play = new Play({ mode: "log", concurrency: 2 });
  play.records([0]);
  play.records([5], { partition: 1 });
  const [revoked, other] = play.start(0, 5);
  revoke(play);
  assert.deepEqual(
    [revoked.context().epoch, isSignalled(revoked), isSignalled(other)],
    [1n, true, false],
  );
  play.finish(revoked, FAILURE);
  play.start();
  assert.deepEqual([play.verdicts(), play.session.work.isStopped], [["revoked 0"], false]);
  play.assign(2n);
  assert.ok(isSignalled(other));
});

test("log: the error of a handler that knows of no signal still ends the member", () => {
  const play = new Play({ mode: "log" });
  play.records([0]);
  const [task] = play.start(0);
  revoke(play);
  play.finish(task, FAILURE);
  assert.equal(play.session.work.failure, FAILURE);
});

test("log: an outage signals the handler, and its record runs again if the session resumes", () => {
  for (const endsFirst of [true, false]) {
    const play = new Play({ mode: "log" });
    play.records([0, 1]);
    const [task] = play.start(0);
    play.session.disconnect(new KeldaError("UNAVAILABLE", "gone"), 0);
    for (play.now of [9999, 10_000]) {
      play.tick();
      assert.equal(isSignalled(task), play.now === 10_000);
    }
    if (endsFirst) play.finish(task, FAILURE);
    play.welcome(true);
    play.records([0, 1]);
    if (!endsFirst) play.finish(task, FAILURE);
    play.finish(play.start(0)[0]);
    const [next] = play.start(1);
    assert.deepEqual([play.verdicts(), isSignalled(next)], [["commit 0=1"], false]);
  }
});

test("after a lost session, a record waits for its running handler", () => {
  for (const mode of ["log", "queue", "queue-by-key"] as const) {
    const play = new Play({ mode, concurrency: 2 });
    play.records([0], LONG);
    const [stale] = play.start(0);
    play.welcome(false);
    play.assign(2n);
    play.records([0], { ...LONG, epoch: 2n, leaseId: 2n });
    play.now = 5000;
    play.start();
    assert.ok(isSignalled(stale));
    play.finish(stale);
    play.start(0);
    assert.deepEqual(play.verdicts(), []);
  }
});

test("another member of the process waits for a running handler, up to its limit", () => {
  for (const mode of ["log", "queue"] as const) {
    const claims = new Map();
    const first = new Play({ mode, processingTimeoutMs: 5000 }, claims);
    const second = new Play({ mode, prefetchRecords: 0 }, claims);
    for (const play of [first, second]) play.records([0], LONG);
    first.start(0);
    first.welcome(false);
    second.now = 4999;
    second.start();
    second.now = 5000;
    second.finish(second.start(0)[0]);
    assert.equal(claims.size, 0);
  }
});

test("queue: a hung handler loses its extensions, the records behind it, and its credit", () => {
  const play = new Play({ mode: "queue", prefetchRecords: 2, extensionLimitMs: 500 });
  play.records([0]);
  const [task] = play.start(0);
  play.now = 300;
  play.records([1, 2], { leaseId: 2n });
  assert.deepEqual([play.verdicts(), isSignalled(task)], [["EXTEND 0..1"], false]);
  play.confirm(1n);
  play.now = 600;
  assert.deepEqual([play.messages(), isSignalled(task)], [["RELEASE 1..3"], true]);
  assert.equal(play.session.notices.at(-1)?.type, "overdue");
  play.finish(task, FAILURE);
  assert.deepEqual(play.verdicts(), ["NACK 0..1"]);
});

test("queue: the record of a hung handler goes back when it comes again", () => {
  const play = new Play({ mode: "queue", concurrency: 2, extensionLimitMs: 500 });
  play.records([0]);
  play.start(0);
  play.now = 2000;
  play.records([0, 1], { leaseId: 2n });
  play.start(1);
  assert.deepEqual(play.verdicts(), ["RELEASE 0..1 for 1000"]);
});

test("queue: a lease that has run out signals its handler", () => {
  const play = new Play({ mode: "queue" });
  play.records([0]);
  const [task] = play.start(0);
  play.now = 900;
  play.tick();
  assert.ok(isSignalled(task));
});

test("queue: a stop costs no attempt, but a nack keeps its own delay", () => {
  const play = new Play({ mode: "queue", concurrency: 3 });
  play.records([0, 1, 2]);
  const [a, b, c] = play.start(0, 1, 2);
  play.finish(a, { error: new NackError("busy", { delayMs: 0 }) });
  play.session.work.stop();
  play.finish(b, { error: new NackError("busy", { delayMs: 70 }) });
  play.finish(c, FAILURE);
  assert.deepEqual(play.verdicts(), ["NACK 0..1 for 0", "NACK 1..2 for 70", "RELEASE 2..3"]);
});

test("queue: a failed batch blames no single record", () => {
  for (const [error, alone] of [
    [new Error(), "NACK"],
    [new RejectError(), "REJECT"],
  ]) {
    const play = new Play({ mode: "queue", concurrency: 2 });
    play.session.work.batchRecords = 2;
    assert.deepEqual(play.messages(), ["credit 4"]);
    play.records([0, 1, 2]);
    for (const task of play.start(0, 1, 2)) play.finish(task, { error });
    assert.deepEqual(play.verdicts(), ["NACK 0..2 as a batch", `${alone} 2..3`]);
  }
});

test("log: a batch is of one partition, and is committed as a whole", () => {
  const play = new Play({ mode: "log" });
  play.session.work.batchRecords = 2;
  play.records([0, 1, 2]);
  play.records([5], { partition: 1 });
  play.finish(play.start(0, 1)[0]);
  play.start(5);
  assert.deepEqual(play.verdicts(), ["commit 0=2"]);
});

test("queue: the prefetch is 100 ms of work that succeeds, unless it is set", () => {
  const worker = (options = {}) => new Play({ mode: "queue", ...options });
  assert.equal(handle(worker(), 3, 0), 0);
  assert.equal(handle(worker(), 300, 0), 256);
  assert.equal(handle(worker({ concurrency: 2 }), 50, 10), 20);
  assert.equal(handle(worker({ concurrency: 8 }), 50, 200), 0);
  assert.equal(handle(worker(), 50, 0, FAILURE), 0);
  assert.equal(handle(worker({ prefetchRecords: 0 }), 50, 0), 0);
});

test("queue: a worker that turns slow gives its waiting records back, until it is fast again", () => {
  const play = new Play({ mode: "queue" });
  handle(play, 20, 1);
  play.welcome(true);
  assert.deepEqual(play.messages(), ["ACK 0..20", "credit 21"]);
  play.records([20, 21, 22], LONG);
  const [slow] = play.start(20);
  play.now += 500;
  assert.deepEqual(play.messages(), []);
  play.now += 500;
  assert.deepEqual(play.messages(), ["RELEASE 21..23"]);
  play.records([21], { leaseId: 2n });
  assert.deepEqual(play.messages(), ["RELEASE 21..22"]);
  play.finish(slow);
  assert.equal(handle(play, 20, 1), 20);
});

test("log: callbacks enclose the handlers of a partition, and the next owner waits for them", () => {
  const play = new Play({
    mode: "log",
    onAssign: (all) => `assign ${all.map((it) => `${it.partition}@${it.epoch}`)}`,
    onRevoke: (all, { lost }) => `${lost ? "lose" : "revoke"} ${all.map((it) => it.partition)}`,
  });
  const { work } = play.session;
  const call = (expected: string, meanwhile: () => void = () => {}) => {
    assert.equal(work.handovers.start()?.(), expected);
    assert.equal(work.handovers.start(), undefined);
    meanwhile();
    work.handovers.finish();
  };
  play.records([0]);
  call("assign 0@1,1@1", () => play.start());
  const [task] = play.start(0);
  revoke(play);
  assert.equal(work.handovers.start(), undefined);
  play.finish(task);
  play.verdicts();
  play.confirm(1n);
  call("revoke 0", () => assert.deepEqual(play.verdicts(), []));
  assert.deepEqual(play.verdicts(), ["revoked 0"]);
  play.welcome(false);
  play.assign(2n);
  call("lose 1");
  call("assign 0@2,1@2");
  work.stop();
  call("revoke 0,1", () => assert.ok(!play.session.isFinished));
  assert.ok(play.session.isFinished);
});
