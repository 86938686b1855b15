import assert from "node:assert/strict";
import { test } from "node:test";
import { RejectError } from "../src/index.js";
import { Play } from "./play.js";
import { status } from "./support.js";

test("log: a partition has one job at a time, and is committed after it", () => {
  const play = new Play({ mode: "log", concurrency: 4 });
  play.records([0, 1]);
  play.records([5], { partition: 1 });
  const [first] = play.start(0, 5);
  assert.deepEqual(play.verdicts(), []);
  play.finish(first);
  play.start(1);
  assert.deepEqual(play.verdicts(), ["commit 0=1"]);
});

test("log: a partition is given up after its running job and its commit", () => {
  const play = new Play({ mode: "log" });
  play.records([0, 1]);
  const [job] = play.start(0);
  play.take({ case: "revoke", value: { partitions: [{ topic: "t", epoch: 1n }] } });
  assert.deepEqual(play.verdicts(), []);
  play.finish(job);
  play.start();
  assert.deepEqual(play.verdicts(), ["commit 0=1"]);
  play.confirm(1n, status(14, "NO_LEADER"));
  assert.deepEqual(play.verdicts(), []);
  play.take({ case: "heartbeat", value: {} });
  assert.deepEqual(play.verdicts(), ["commit 0=1"]);
  play.confirm(2n);
  assert.deepEqual(play.verdicts(), ["revoked 0"]);
});

test("log: a stopped member repeats a commit that the broker could not check, three times", () => {
  const play = new Play({ mode: "log" });
  play.records([0]);
  play.finish(play.start(0)[0]);
  play.session.work.stop();
  for (const id of [1n, 2n, 3n, 4n]) {
    play.take({ case: "heartbeat", value: {} });
    assert.deepEqual(play.verdicts(), ["commit 0=1"]);
    play.confirm(id, status(14, "NO_LEADER"));
    assert.equal(play.session.isFinished, id === 4n);
  }
});

test("log: a record that comes twice on one stream runs once", () => {
  const play = new Play({ mode: "log" });
  play.records([0, 0]);
  play.finish(play.start(0)[0]);
  play.start();
});

test("log: a resumed session repeats its unconfirmed commit and no record", () => {
  const play = new Play({ mode: "log" });
  play.records([0, 1, 2]);
  play.finish(play.start(0)[0]);
  const [running] = play.start(1);
  play.verdicts();
  play.welcome(true);
  play.assign(1n);
  play.records([0, 1, 2]);
  assert.deepEqual(play.verdicts(), ["commit 0=1"]);
  play.finish(running);
  play.finish(play.start(2)[0]);
  play.start();
  assert.deepEqual(
    [play.session.hello.resumeToken, play.session.hello.topics?.names],
    ["r", ["t"]],
  );
});

test("log: a job of a lost epoch commits nothing, but still holds its partition up", () => {
  const play = new Play({ mode: "log", concurrency: 2 });
  play.records([7, 8]);
  const [stale] = play.start(7);
  play.assign(2n);
  play.records([9]);
  play.records([7], { epoch: 2n });
  play.start();
  play.finish(stale);
  play.start(7);
  assert.deepEqual(play.verdicts(), []);
});

test("log: an error of the handler stops the member without a commit", () => {
  const play = new Play({ mode: "log" });
  play.records([0, 1]);
  play.finish(play.start(0)[0], { error: "boom" });
  play.start();
  assert.deepEqual([play.messages(), play.session.isFinished], [[], true]);
  assert.deepEqual(play.session.work.failure, { error: "boom" });
});

test("log: a gap is committed only after the records before it", () => {
  const play = new Play({ mode: "log" });
  play.records([0]);
  play.take({ case: "gap", value: { topic: "t", fromOffset: 1n, toOffset: 50n } });
  assert.deepEqual(play.verdicts(), []);
  play.finish(play.start(0)[0]);
  assert.deepEqual(play.verdicts(), ["commit 0=50"]);
});

test("log: a commit that the broker could not check is repeated at its heartbeat", () => {
  const play = new Play({ mode: "log" });
  play.records([0]);
  play.finish(play.start(0)[0]);
  play.verdicts();
  play.confirm(1n, status(14, "NO_LEADER"));
  assert.deepEqual(play.verdicts(), []);
  play.take({ case: "heartbeat", value: {} });
  assert.deepEqual(play.verdicts(), ["commit 0=1"]);
  play.confirm(2n, status(9, "STALE_EPOCH"));
  play.take({ case: "heartbeat", value: {} });
  assert.deepEqual(play.verdicts(), []);
});

test("credit covers only the free room, in records and in bytes", () => {
  const play = new Play({ mode: "queue", concurrency: 2 });
  assert.deepEqual(play.messages(), ["credit 2"]);
  play.records([0, 1]);
  const [job] = play.start(0, 1);
  assert.deepEqual(play.messages(), []);
  play.finish(job);
  assert.deepEqual(play.messages(), ["ACK 0..1", "credit 1"]);

  const small = new Play({ mode: "queue", concurrency: 1, prefetchRecords: 2, bufferBytes: 10 });
  small.messages();
  small.records([0]);
  small.start(0);
  assert.deepEqual(small.messages(), []);
});

test("queue: errors nack or reject, and the member ends after the confirm", () => {
  const play = new Play({ mode: "queue", concurrency: 3 });
  play.records([0, 1, 2, 3]);
  const [a, b, c] = play.start(0, 1, 2);
  play.finish(b, { error: new Error("again") });
  play.session.work.stop();
  assert.deepEqual(play.messages(), ["NACK 1..2", "RELEASE 3..4"]);
  play.finish(a);
  play.finish(c, { error: new RejectError("never") });
  assert.deepEqual(play.messages(), ["ACK 0..1", "REJECT 2..3"]);
  play.confirm(1n);
  assert.equal(play.session.isFinished, false);
  play.confirm(2n);
  assert.equal(play.session.isFinished, true);
});

test("queue: a lease is extended for records that wait or run, one extension at a time", () => {
  const play = new Play({ mode: "queue", prefetchRecords: 1 });
  play.records([0, 1]);
  play.start(0);
  assert.equal(play.session.wakeAt(), 300);
  play.now = 300;
  assert.deepEqual(play.verdicts(), ["EXTEND 0..2"]);
  play.now = 800;
  assert.deepEqual(play.verdicts(), []);
  play.confirm(1n);
  play.now = 1100;
  assert.deepEqual(play.verdicts(), ["EXTEND 0..2"]);
});

test("queue: a stopped member extends no lease of a record that waits", () => {
  const play = new Play({ mode: "queue" });
  play.records([0, 1]);
  play.finish(play.start(0)[0]);
  play.session.work.stop();
  assert.deepEqual(play.verdicts(), ["ACK 0..1"]);
  play.now = 300;
  assert.deepEqual(play.verdicts(), ["RELEASE 1..2"]);
});

test("queue: a record whose lease may have ended does not start", () => {
  const play = new Play({ mode: "queue" });
  play.records([0, 1]);
  play.finish(play.start(0)[0]);
  play.now = 900;
  play.start();
  assert.deepEqual(play.verdicts(), ["ACK 0..1", "RELEASE 1..2"]);
});

test("queue: a resumed session keeps its waiting records despite an assignment", () => {
  const play = new Play({ mode: "queue" });
  play.assign(1n);
  play.records([0]);
  play.welcome(true);
  play.start(0);
});

test("queue: a resumed session ignores a lease that it holds, and a lost one forgets all", () => {
  const play = new Play({ mode: "queue" });
  play.records([0], { leaseId: 5n });
  const [first] = play.start(0);
  play.welcome(true);
  play.records([0, 1, 2], { leaseId: 5n });
  play.finish(first);
  const [second] = play.start(1);
  assert.deepEqual([play.verdicts(), play.session.hello.lastLeaseId], [["ACK 0..1"], 5n]);
  play.welcome(false);
  play.finish(second);
  play.start();
  assert.deepEqual([play.verdicts(), play.session.hello.lastLeaseId], [[], 0n]);
});

test("queue by key: a key has one job at a time, and other keys pass it", () => {
  const play = new Play({ mode: "queue-by-key", concurrency: 3 });
  play.records([0, 1, 2], { keys: "aab" });
  play.finish(play.start(0, 2)[0]);
  play.start(1);
});

test("a handler that changes its record does not change the verdict", () => {
  for (const [mode, verdict] of [
    ["log", "commit 0=1"],
    ["queue", "ACK 0..1"],
  ] as const) {
    const play = new Play({ mode });
    play.records([0]);
    const [job] = play.start(0);
    job.jobs[0].record.offset = 99n;
    play.finish(job);
    assert.deepEqual(play.verdicts(), [verdict]);
  }
});

test("queue: whatever a handler throws nacks its record", () => {
  for (const error of [Object.create(null), Object.assign(new Error(), { message: ["a"] })]) {
    const play = new Play({ mode: "queue" });
    play.records([0]);
    play.finish(play.start(0)[0], { error });
    assert.deepEqual(play.verdicts(), ["NACK 0..1"]);
  }
});

test("queue: a record does not start after the broker has refused its extension", () => {
  const play = new Play({ mode: "queue" });
  play.records([0, 1]);
  const [job] = play.start(0);
  play.now = 300;
  play.verdicts();
  play.confirm(1n, status(9, "LEASE_LOST"));
  play.finish(job);
  play.start();
});

test("a new stream gets its credit anew", () => {
  const play = new Play({ mode: "queue", concurrency: 2 });
  play.messages();
  play.welcome(true);
  assert.deepEqual(play.messages(), ["credit 2"]);
});

test("one name is not taken for a list of topics", () => {
  assert.throws(() => new Play({ mode: "log", topics: "t" as never }), {
    code: "INVALID_ARGUMENT",
  });
});

test("a confirm out of order is an error", () => {
  assert.throws(() => new Play({ mode: "queue" }).confirm(1n), { code: "INTERNAL" });
});

test("queue: acks of prefetched records gather until a confirm, a nack or the next credit", () => {
  const play = new Play({ mode: "queue", prefetchRecords: 20 });
  play.messages();
  play.records([...Array(21).keys()]);
  const sent = [...Array(11).keys()].map((offset) => {
    play.finish(play.start(offset)[0], offset === 5 ? { error: "no" } : undefined);
    if (offset === 3) play.confirm(1n);
    return play.messages().join();
  });
  assert.deepEqual(sent.filter(Boolean), [
    "ACK 0..1",
    "ACK 1..4",
    "ACK 4..5,NACK 5..6",
    "ACK 6..11,credit 11",
  ]);
});
