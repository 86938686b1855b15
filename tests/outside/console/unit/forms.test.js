import assert from "node:assert/strict";
import { test } from "node:test";
import { eventOf } from "../../../../console/web/views/access/event.js";
import { flagOf, permissionsOf, RIGHTS } from "../../../../console/web/views/access/permissions.js";
import { draft } from "../../../../console/web/views/records/draft.js";
import { matcher } from "../../../../console/web/views/records/match.js";
import { parseWhole } from "../../../../console/web/views/topics/input.js";
import { measure } from "../../../../console/web/views/topics/rates.js";
import { changes, keepsLess, valuesOf } from "../../../../console/web/views/topics/settings.js";

const base64 = (data) => Buffer.from(data).toString("base64");
const config = {
  retentionMs: "-1",
  retentionBytes: "9007199254740993",
  recordBytesMax: 1024,
  batchBytesMax: 2000,
};
const before = valuesOf({ partitionCount: 2, replicationFactor: 3, config });

test("whole numbers are exact, and doubtful ones are refused", () => {
  assert.equal(parseWhole(" 9,007,199,254,740,993\r\n"), 9007199254740993n);
  for (const bad of ["", "-1", "1.000", "1,5", "0x10", "9223372036854775808"])
    assert.throws(() => parseWhole(bad, "offset"), /offset/);
});

test("a form shows settings exactly, and sends only the changed ones", () => {
  assert.deepEqual(Object.values(before).slice(0, 4), [
    "forever",
    "9007199254740993B",
    "1KiB",
    "2kB",
  ]);
  assert.deepEqual(changes(before, before).flags, []);
  const { request, flags, updateMask } = changes(before, {
    ...before,
    replicas: "1",
    retentionBytes: "Unlimited",
    recordBytesMax: " ",
    keep: "on",
  });
  assert.deepEqual(request, {
    replicationFactor: 1,
    config: { retentionBytes: "-1", keepUntilSettled: true },
  });
  assert.equal(updateMask, "retentionBytes,recordBytesMax,keepUntilSettled");
  assert.equal(
    flags.join(" "),
    "--replication-factor 1 --retention-bytes unlimited --reset record-bytes-max --keep-until-settled=true",
  );
  assert.throws(() => changes(before, { ...before, partitions: "0" }), /at least one/);
});

test("the idempotency window is a duration, which the broker leaves out at its default", () => {
  assert.equal(before.idempotencyWindowMs, "2m");
  const { request, flags } = changes(before, { ...before, idempotencyWindowMs: "6h" });
  assert.deepEqual(request.config, { idempotencyWindowMs: "21600000" });
  assert.equal(flags.join(" "), "--idempotency-window 6h");
});

test("only a change that may delete records asks for the name", () => {
  for (const change of [
    { retentionMs: "9w" },
    { retentionMs: "" },
    { retentionBytes: "1GB" },
    { keep: "on" },
  ])
    assert(keepsLess(before, { ...before, ...change }));
  for (const change of [{ partitions: "9" }, { retentionBytes: "" }])
    assert(!keepsLess(before, { ...before, ...change }));
});

test("compaction asks for the name, and its durations count only while it is on", () => {
  const table = { ...before, compact: "on" };
  const shorter = { ...table, tombstoneRetentionMs: "1h" };
  assert.equal(changes(before, shorter).flags.join(" "), "--tombstone-retention 1h --compact=true");
  assert.deepEqual(changes(before, { ...shorter, compact: "" }).flags, []);
  assert(keepsLess(before, table) && keepsLess(table, shorter));
  assert(!keepsLess(table, before) && !keepsLess(table, { ...table, retentionMs: "" }));
});

test("a rate needs two whole, recent measurements of one topic", () => {
  const first = measure(undefined, { topicId: "1", producedRecords: "9007199254740993" }, 0);
  const second = { topicId: "1", producedRecords: "9007199254740999", producedBytes: "50" };
  const { recordRate, byteRate } = measure(first, second, 2000);
  assert.deepEqual([recordRate, byteRate], [3, 25]);
  for (const flaw of [{ topicId: "2" }, { missingPartitionCount: 1 }]) {
    assert.equal(measure({ ...first, ...flaw }, second, 2000).recordRate, undefined);
    assert.equal(measure(first, { ...second, ...flaw }, 2000).recordRate, undefined);
  }
  assert.equal(measure(first, second, 60_000).recordRate, undefined);
});

test("a typed record has the bytes that were meant", () => {
  const of = (encoding, value, headers = "") => draft({ key: "", encoding, value, headers });
  for (const [encoding, text, value] of [
    ["text", "", ""],
    ["tombstone", "x", undefined],
    ["hex", "0xFB, 0xff\n", "+/8="],
    ["base64", "-_8\n", "+/8="],
    ["JSON", "1.10", base64("1.10")],
  ])
    assert.equal(of(encoding, text).value, value);
  for (const [encoding, text] of [
    ["hex", "abc"],
    ["hex", "zz"],
    ["base64", "*"],
    ["JSON", "{"],
  ])
    assert.throws(() => of(encoding, text), new RegExp(encoding));
  assert.deepEqual(of("text", "", "a=b=c\r\n\na: d=e").headers, [
    { key: "a", value: base64("b=c") },
    { key: "a", value: base64("d=e") },
  ]);
  assert.throws(() => of("text", "", "a"), /name=value/);
});

test("a search looks only where it is told to", () => {
  const record = {
    key: base64("Anna"),
    value: base64("KÖLN"),
    headers: [{ key: "via", value: base64("web") }],
  };
  const scopes = (text) =>
    ["", "key", "exact-key", "value", "header"].filter((it) => matcher(text, it)(record));
  assert.deepEqual(["Anna", "ann", "köl", "via=w", "."].map(scopes), [
    ["", "key", "exact-key"],
    ["", "key"],
    ["", "value"],
    ["", "header"],
    [],
  ]);
  assert.equal(matcher("a")({}), false);
});

test("each permission has the flag that it came from", () => {
  for (const [right] of RIGHTS)
    assert.deepEqual(permissionsOf(right, "a, *,").flatMap(flagOf), [
      `--${right}`,
      "a",
      `--${right}`,
      "*",
    ]);
});

test("a record that is no audit event is shown as unreadable", () => {
  assert.deepEqual(
    eventOf({ value: base64('{"outcome":"gap","principal":null,"detail":"\u202e"}') }),
    { outcome: "gap", principal: "", detail: "‹U+202E›" },
  );
  for (const detail of ["", "null", "{", '{"outcome":1}'])
    assert.deepEqual(eventOf({ value: base64(detail) }), { outcome: "unreadable", detail });
});
