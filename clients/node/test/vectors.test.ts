import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { constants, zstdCompressSync } from "node:zlib";
import { create, toBinary } from "@bufbuild/protobuf";
import { crc32c } from "@node-rs/crc32";
import { lz4ContentSize, zstdContentSize } from "../src/batch/frames.js";
import { KeldaError, Position, packBatch, partitionForKey, unpackBatch } from "../src/index.js";
import { Backoff } from "../src/net/backoff.js";
import { Compression, ErrorReasonSchema, RecordSetSchema } from "../src/proto.js";
import { VERSION } from "../src/version.js";
import { status } from "./support.js";

const utf8 = (text: string) => new TextEncoder().encode(text);

test("the version is that of the package", () => {
  assert.equal(VERSION, JSON.parse(readFileSync("package.json", "utf8")).version);
});

test("keys have the hashes that Kafka publishes", () => {
  const hashes = {
    "21": -973932308,
    foobar: -790332482,
    "a-little-bit-long-string": -985981536,
    abc: 479470107,
  };
  for (const [key, hash] of Object.entries(hashes)) {
    assert.equal(partitionForKey(key, 2 ** 31), hash & 0x7fffffff);
  }
});

test("the writer encodes as the generated code does", async () => {
  for (const time of [0, 127, 128, 2 ** 32, Number.MAX_SAFE_INTEGER, -1, -128, -(2 ** 40) - 1]) {
    const value = "ü".repeat(100);
    const { records } = await packBatch([
      { key: "", value, headers: [{ key: "é", value: "x" }], timestampMs: time },
      { deliverAtMs: time, ttlMs: 5 },
    ]);
    const headers = [{ key: "é", value: utf8("x") }];
    const expected = create(RecordSetSchema, {
      records: [
        { key: utf8(""), value: utf8(value), headers, timestampMs: BigInt(time) },
        { deliverAtMs: BigInt(time), ttlMs: 5n },
      ],
    });
    assert.deepEqual(new Uint8Array(records), toBinary(RecordSetSchema, expected));
  }
});

test("a malformed record is refused", async () => {
  const headers = [{ key: "k".repeat(256), value: "" }];
  for (const record of [{ timestampMs: 0.5 }, { ttlMs: 0 }, { headers }, { value: {} as string }]) {
    await assert.rejects(packBatch([record]), { code: "INVALID_ARGUMENT" });
  }
});

for (const compression of ["none", "lz4", "zstd", "gzip"] as const) {
  test(`${compression}: a batch comes back, unless it is damaged or too large`, async () => {
    const values = [utf8("abc".repeat(100_000)), new Uint8Array(randomBytes(300_000))];
    const batch = await packBatch(
      values.map((value) => ({ value })),
      compression,
    );
    assert.deepEqual(
      (await unpackBatch(batch)).map(({ value }) => value),
      values,
    );

    const cut = batch.records.subarray(0, -5);
    const damaged = [
      { ...batch, crc32c: 0 },
      { ...batch, recordCount: 3 },
      { ...batch, records: cut, crc32c: crc32c(cut) },
      await packBatch([{ value: new Uint8Array(16 << 20) }], compression),
    ];
    for (const bad of damaged) await assert.rejects(unpackBatch(bad), { code: "DATA_LOSS" });
  });
}

test("zstd: a frame need not say its size, but has the same limit, and nothing behind it", async () => {
  const params = { [constants.ZSTD_c_contentSizeFlag]: 0 };
  const unpacked = async (size: number, behind = "") => {
    const batch = await packBatch([{ value: new Uint8Array(size) }]);
    const records = Buffer.concat([zstdCompressSync(batch.records, { params }), utf8(behind)]);
    assert.equal(zstdContentSize(records), undefined);
    const compression = Compression.ZSTD;
    return unpackBatch({ ...batch, compression, records, crc32c: crc32c(records) });
  };
  assert.equal((await unpacked(100_000))[0]?.value?.length, 100_000);
  await assert.rejects(unpacked(16 << 20), { code: "DATA_LOSS" });
  await assert.rejects(unpacked(1, "no frame"), { code: "DATA_LOSS" });
});

test("a batch with a wrong count is refused before its records are decoded", async () => {
  const batch = await packBatch([{}]);
  // Two records, and the second one is malformed.
  const records = Uint8Array.of(0x0a, 0, 0x0a, 1, 0xff);
  const wrong = { ...batch, records, crc32c: crc32c(records) };
  await assert.rejects(unpackBatch(wrong), { code: "DATA_LOSS", message: /claims/ });
  const tooMany = await packBatch(Array.from({ length: 65_537 }, () => ({})));
  await assert.rejects(unpackBatch(tooMany), { code: "DATA_LOSS" });
});

test("the size of a frame's content is known before it is decompressed", async () => {
  for (const size of [1, 300, 70_000, 500_000]) {
    const records = [{ value: "ab".repeat(size) }, { value: randomBytes(size) }];
    const { length } = (await packBatch(records)).records;
    assert.equal(lz4ContentSize(Buffer.from((await packBatch(records, "lz4")).records)), length);
    assert.equal(zstdContentSize(Buffer.from((await packBatch(records, "zstd")).records)), length);
  }
});

test("a position is written as it was read, and other text is refused", () => {
  const text = "18446744073709551615:0=9223372036854775807,2=0";
  assert.equal(Position.parse(text).toString(), text);
  const wrong = ["", "7", "7:0", "7:0=1,", "7:1=1,0=1", "7:0=1,0=1", "7:0=-1", "7:0=1 ", "7:0=1=2"];
  for (const text of [...wrong, `7:0=${2n ** 63n}`, `${2n ** 64n}:0=1`]) {
    assert.throws(() => Position.parse(text), { code: "INVALID_ARGUMENT" }, text);
  }
});

test("an error has the details of its status", () => {
  const { reason, code, metadata, retryable, retryAfterMs } = KeldaError.fromStatus(
    status(8, "QUOTA_EXCEEDED", 1500),
  );
  assert.deepEqual(
    [reason, code, metadata, retryable, retryAfterMs],
    ["QUOTA_EXCEEDED", "RESOURCE_EXHAUSTED", { topic: "t" }, true, 1500],
  );
});

test("a known reason is retryable by errors.proto, and an unknown one by its code", () => {
  assert.ok(ErrorReasonSchema.values.some((it) => it.localName === "NO_LEADER"));
  assert.equal(KeldaError.fromStatus(status(2, "NO_LEADER")).retryable, true);
  assert.equal(KeldaError.fromStatus(status(14, "UNKNOWN_TOPIC")).retryable, false);
  assert.equal(KeldaError.fromStatus(status(14, "NEW")).retryable, true);
  assert.equal(KeldaError.fromStatus(status(9, "NEW")).retryable, false);
});

test("pauses double up to a limit, have full jitter, and respect the broker", () => {
  const backoff = new Backoff();
  const pauses = Array.from({ length: 8 }, () => backoff.next(0, 1));
  assert.deepEqual(pauses, [50, 100, 200, 400, 800, 1600, 2000, 2000]);
  assert.equal(backoff.next(0, 0), 0);
  assert.equal(backoff.next(9000, 0), 9000);
  backoff.reset();
  assert.equal(backoff.next(0, 1), 50);
});
