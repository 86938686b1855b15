import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { unpack } from "../src/batch/codec.js";
import { type Gap, packBatch } from "../src/index.js";
import { ConsumeResponseSchema, ConsumeStartedSchema } from "../src/proto.js";
import { Progress } from "../src/reader/progress.js";

const batch = await packBatch([{}, {}, { timestampMs: 5 }, {}]);
const batches = [{ baseOffset: 10n, appendTimeMs: 99n, batch }];

function setUp(follow: boolean) {
  const gaps: Gap[] = [];
  const progress = new Progress("t", follow, unpack, (gap) => gaps.push(gap));
  const start = (nextOffset: bigint, endOffset: bigint) =>
    progress.start(
      create(ConsumeStartedSchema, { topicId: 7n, positions: [{ nextOffset, endOffset }] }),
    );
  const take = (event: MessageInitShape<typeof ConsumeResponseSchema>["event"]) =>
    progress.take(create(ConsumeResponseSchema, { event }));
  start(11n, 13n);
  return { progress, gaps, start, take };
}

test("records below the start are skipped, and the position follows those that are taken", () => {
  const { progress, take } = setUp(true);
  const records = take({ case: "records", value: { batches, nextOffset: 14n } });
  const seen = Array.from(records, (it) => [it.offset, it.timestampMs, `${progress.position}`]);
  assert.deepEqual(seen, [
    [11n, 99, "7:0=12"],
    [12n, 5, "7:0=13"],
    [13n, 99, "7:0=14"],
  ]);
});

test("without follow, a later stream does not move the end", () => {
  const { progress, start, take } = setUp(false);
  start(11n, 20n);
  assert.deepEqual(progress.unfinished(), [[0, 11n]]);
  assert.equal([...take({ case: "records", value: { batches, nextOffset: 14n } })].length, 2);
  assert.deepEqual([`${progress.position}`, progress.unfinished()], ["7:0=13", []]);
});

test("gaps and new partitions move the position", () => {
  const { progress, gaps, take } = setUp(true);
  take({ case: "gap", value: { fromOffset: 11n, toOffset: 50n } }).next();
  take({ case: "heartbeat", value: { positions: [{ nextOffset: 20n }] } }).next();
  take({ case: "partitionsAdded", value: { positions: [{ partition: 1 }] } }).next();
  assert.deepEqual(gaps, [{ topic: "t", partition: 0, fromOffset: 11n, toOffset: 50n }]);
  assert.equal(`${progress.position}`, "7:0=50,1=0");
});

test("a sparse batch has its own offsets and times, and the end may be in a hole", () => {
  const { progress, take } = setUp(false);
  const sparse = { ...batches[0], holes: [1n, 5n, 0n, 0n], appendTimeDeltasMs: [-9n, 1n, 1n, 1n] };
  const records = take({ case: "records", value: { batches: [sparse], nextOffset: 20n } });
  const seen = Array.from(records, (it) => [it.offset, it.timestampMs]);
  assert.deepEqual([seen, progress.unfinished()], [[[11n, 90]], []]);
  for (const holes of [[], [1n], [0n, 0n, 0n, 1n << 63n]]) {
    const malformed = take({ case: "records", value: { batches: [{ ...sparse, holes }] } });
    assert.throws(() => malformed.next(), { code: "DATA_LOSS" });
  }
});

test("the start of a later stream does not hide missed deletions", () => {
  const { progress, gaps, take } = setUp(true);
  progress.start(create(ConsumeStartedSchema, { positions: [{ tombstoneHorizon: 50n }] }));
  assert.equal(`${progress.position}`, "7:0=11");
  take({ case: "gap", value: { fromOffset: 11n, toOffset: 11n, tombstoneHorizon: 50n } }).next();
  assert.deepEqual([`${progress.position}`, gaps[0]?.deletionsMissed], ["7:0=11~50", true]);
});
