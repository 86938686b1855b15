import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { unpack } from "../src/batch/codec.js";
import { recordSize } from "../src/batch/writer.js";
import { KeldaError, type NewRecord, partitionForKey, readText } from "../src/index.js";
import { producerSettings } from "../src/producer/options.js";
import { Outbox, type OutboxOptions } from "../src/producer/outbox.js";
import { RecordViolationSchema } from "../src/proto.js";
import { status } from "./support.js";

const noLeader = KeldaError.fromStatus(status(14, "NO_LEADER"));
const malformed = KeldaError.fromStatus(status(3, "INVALID_FIELD"));
const outOfOrder = KeldaError.fromStatus(status(9, "SEQUENCE_OUT_OF_ORDER"));
const invalidRecord = KeldaError.fromStatus(status(3, "INVALID_RECORD"));
const VIOLATION = { field: "f", rule: "r", cause: "c" };
const violations = (...indexes: number[]) =>
  indexes.map((recordIndex) => create(RecordViolationSchema, { recordIndex, ...VIOLATION }));
const late = () => new KeldaError("DEADLINE_EXCEEDED", "late");

/** By default, each record is a batch. */
function setUp(options: Partial<OutboxOptions> = {}) {
  const defaults = { partitionCount: 3, batchBytes: 1, batchRecords: 100, lingerMs: 0 };
  const outbox = new Outbox({ ...defaults, deliveryTimeoutMs: 1000, ...options }, 0);
  const add = (partition?: number, now = 0, record: NewRecord = { value: "x" }) =>
    outbox.add(record, recordSize(record), partition, now);
  /** Returns `id:partition/sequence` of all that may be sent. */
  const sent = (window = 8, now = 0) => {
    const all = [];
    for (let next = outbox.next(window, now); next; next = outbox.next(window, now)) {
      all.push(`${next[0]}:${next[1].partition}/${next[1].sequence}`);
    }
    return all;
  };
  return { outbox, add, sent };
}

test("a batch lingers, but a full one passes it", () => {
  const { outbox, add, sent } = setUp({ lingerMs: 50, batchRecords: 2, batchBytes: 1000 });
  for (const partition of [0, 1, 1, 1]) add(partition);
  assert.deepEqual(sent(), ["1:1/0"]);
  assert.equal(outbox.wakeAt(8), 50);
  assert.equal(outbox.wakeAt(1), 1000);
  assert.deepEqual(sent(8, 50), ["2:0/0", "3:1/1"]);
});

test("by default, a few records do not wait for each other", () => {
  const { add, sent } = setUp({ lingerMs: producerSettings({}).lingerMs, batchBytes: 1000 });
  const counts = Array.from({ length: 17 }, (_, now) => {
    add(0, now);
    return sent(32, now).length;
  });
  assert.deepEqual(counts, [...Array(16).fill(1), 0]);
});

test("by default, batches go at once while nothing is in flight, and fill under load", () => {
  const { outbox, add, sent } = setUp({
    lingerMs: producerSettings({}).lingerMs,
    batchBytes: 1000,
    batchRecords: 16,
  });
  for (const partition of [...Array(15).fill(0), 1]) add(partition);
  assert.deepEqual(sent(), ["1:0/0", "2:1/0"]);
  for (const now of [...Array(14).fill(1), 2]) {
    add(0, now);
    assert.deepEqual(sent(8, now), []);
  }
  for (const id of [1n, 2n]) outbox.acknowledge(id, 0n);
  add(0, 3);
  assert.deepEqual(sent(8, 3), ["3:0/1"]);
  add(1, 4);
  add(0, 4);
  // A partition without acks holds another up only briefly.
  assert.deepEqual([sent(8, 8), outbox.wakeAt(8)], [[], 9]);
  assert.deepEqual(sent(8, 500), ["4:1/1"]);

  const lingering = setUp(producerSettings({ lingerMs: 1 }));
  lingering.add(0);
  assert.deepEqual(lingering.sent(), []);
});

test("a key decides the partition, and other records stick to one for a batch", () => {
  const { add } = setUp({ batchRecords: 2, batchBytes: 1000 });
  const partitions = Array.from({ length: 7 }, () => add().batch.partition);
  assert.deepEqual(partitions, [0, 0, 1, 1, 2, 2, 0]);
  assert.equal(add(undefined, 0, { key: "abc" }).batch.partition, partitionForKey("abc", 3));
});

test("each record gets its own offset, and the ack frees its bytes", async () => {
  const { outbox, add, sent } = setUp({ batchBytes: 1000 });
  const deliveries = [add(2), add(2)];
  sent();
  outbox.acknowledge(1n, 40n);
  assert.deepEqual(await deliveries[1]?.result(), { partition: 2, offset: 41n });
  assert.equal(outbox.bytes, 0);
});

test("a new stream repeats the batches without an ack, in order and within the window", () => {
  const { outbox, add, sent } = setUp();
  for (const partition of [0, 1, 0, 0]) add(partition);
  assert.deepEqual(sent(3), ["1:0/0", "2:1/0", "3:0/1"]);
  outbox.acknowledge(2n, 0n);
  assert.equal(outbox.refuse(3n, outOfOrder), true);
  assert.equal(outbox.refuse(1n, noLeader), true);
  outbox.restart();
  assert.deepEqual(sent(), ["4:0/0", "5:0/1", "6:0/2"]);
  assert.equal(outbox.epoch, 0);
});

test("a refused batch fails alone, and those after it go on in the next epoch", async () => {
  const { outbox, add, sent } = setUp();
  const [bad, after, other] = [add(0), add(0), add(1)];
  sent();
  const newest = add(0);
  assert.equal(outbox.refuse(1n, malformed), false);
  assert.equal(outbox.refuse(2n, outOfOrder), false);
  assert.deepEqual([sent(), outbox.epoch], [[], 0]);
  outbox.acknowledge(3n, 7n);
  assert.deepEqual([sent(), outbox.epoch], [["4:0/0", "5:0/1"], 1]);
  outbox.acknowledge(4n, 10n);
  outbox.acknowledge(5n, 11n);
  assert.equal(outbox.losses.first, malformed);
  await assert.rejects(bad.result(), malformed);
  const results = await Promise.all([after, other, newest].map((it) => it.result()));
  assert.deepEqual(
    results.map(({ offset }) => offset),
    [10n, 7n, 11n],
  );
  assert.equal(outbox.losses.first, undefined);
});

test("the sequence of a batch that has timed out is not used again in its epoch", async () => {
  const { outbox, add, sent } = setUp();
  const results = Promise.allSettled([add(0).result(), add(0, 500).result()]);
  sent(8, 500);
  add(0, 900);
  assert.equal(outbox.expire(999, late), false);
  assert.equal(outbox.expire(1000, late), true);
  assert.deepEqual(sent(8, 1000), ["3:0/1"]);
  outbox.refuse(3n, outOfOrder);
  assert.deepEqual([sent(8, 1000), outbox.epoch], [["4:0/0"], 1]);
  const codes = (await results).map((it) => it.status === "rejected" && it.reason.code);
  assert.deepEqual(codes, ["DEADLINE_EXCEEDED", "ABORTED"]);
  assert.equal(outbox.losses.first, undefined);
});

test("a quota restarts the timeouts, but not of a batch that is refused again and again", () => {
  const { outbox, add, sent } = setUp();
  add(0);
  outbox.renew(900);
  assert.equal(outbox.wakeAt(0), 1900);
  for (let sends = 0; sends < 4; sends++) {
    outbox.restart();
    sent();
  }
  assert.equal(outbox.wakeAt(0), 1000);
});

test("records without a key stay for a moment, and wait no longer for that", () => {
  const { add, sent } = setUp({ lingerMs: undefined, batchBytes: 1000 });
  const appends = [[0], [1], [10], [19, 30], [36]].flatMap((times) => {
    for (const now of times) add(undefined, now);
    return sent(8, times[0] ? Math.max(...times) + 5 : 0);
  });
  assert.deepEqual(appends, ["1:0/0", "2:0/1", "3:1/0", "4:1/1", "5:2/0"]);
});

test("only small batches fill the whole window", () => {
  const counts = [1, 1 << 18].map((size) => {
    const { outbox, add, sent } = setUp();
    for (let count = 0; count < 33; count++) add(0, 0, { value: new Uint8Array(size) });
    return [sent(32).length, outbox.wakeAt(32)];
  });
  assert.deepEqual(counts, [
    [32, 1000],
    [8, 1000],
  ]);
});

test("a partition stays within 32 sequences of its oldest batch", () => {
  const { outbox, add, sent } = setUp();
  for (let count = 0; count < 33; count++) add(0);
  assert.equal(sent(32).length, 32);
  outbox.acknowledge(2n, 1n);
  assert.deepEqual([sent(32), outbox.wakeAt(32)], [[], 1000]);
  outbox.acknowledge(1n, 0n);
  assert.deepEqual(sent(32), ["33:0/32"]);
});

test("invalid records fail alone over several refusals, and count until they are seen", async () => {
  const { outbox, add, sent } = setUp({ batchBytes: 1000 });
  const deliveries = [..."abcde"].map((value) => add(0, 0, { value }));
  deliveries[0]?.result().catch(() => {});
  assert.deepEqual(sent(), ["1:0/0"]);
  outbox.refuse(1n, invalidRecord, violations(2));
  assert.deepEqual(sent(), ["2:0/0"]);
  outbox.refuse(2n, invalidRecord, violations(0, 2));
  assert.deepEqual(sent(), ["3:0/0"]);
  const rest = outbox.batches().flatMap((it) => unpack(it.packed("gzip")));
  assert.deepEqual(rest.map(readText), ["b", "e"]);
  outbox.acknowledge(3n, 7n);
  assert.equal(outbox.losses.count, 2);
  const results = deliveries.map((it) =>
    it.result().then(
      ({ offset }) => offset,
      (error) => error.violation,
    ),
  );
  assert.deepEqual(await Promise.all(results), [VIOLATION, 7n, VIOLATION, VIOLATION, 8n]);
  assert.deepEqual([outbox.losses.count, outbox.bytes, outbox.epoch], [0, 0, 0]);
});

test("batches behind invalid records follow one by one, in a new epoch only after a lost stream", () => {
  for (const lostStreams of [0, 1]) {
    const { outbox, add, sent } = setUp();
    const [, second] = [add(0), add(0), add(0)];
    if (lostStreams) sent();
    outbox.restart();
    sent();
    const id = (number: number) => BigInt(3 * lostStreams + number);
    assert.equal(outbox.refuse(id(1), invalidRecord, violations(0)), false);
    assert.equal(outbox.refuse(id(3), outOfOrder), false);
    assert.deepEqual(sent(), []);
    assert.equal(outbox.refuse(id(2), outOfOrder), false);
    assert.deepEqual(sent(), [`${id(4)}:0/0`]);
    assert.deepEqual([outbox.epoch, second.batch.sequence], [lostStreams, 0n]);
    outbox.acknowledge(id(4), 0n);
    assert.deepEqual(sent(), [`${id(5)}:0/1`]);
  }
});

test("a refusal that names no record of the batch fails all of it", async () => {
  const { outbox, add, sent } = setUp();
  const delivery = add(0);
  sent();
  outbox.refuse(1n, invalidRecord, violations(1));
  await assert.rejects(delivery.result(), invalidRecord);
});
