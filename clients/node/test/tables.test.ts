import assert from "node:assert/strict";
import { test } from "node:test";
import { KeldaError } from "../src/index.js";
import { consumed } from "../src/record.js";
import { conditionOf } from "../src/tables/options.js";
import { Rows } from "../src/tables/rows.js";
import { Writers } from "../src/tables/writers.js";

test("rows tell large binary keys apart, and a trim spares a key with a newer record", () => {
  const rows = new Rows();
  const keys = [0xfe, 0xff, 0xfe].map((last) => new Uint8Array(500_000).fill(last, -1));
  for (const [offset, key] of keys.entries()) {
    rows.apply({ ...consumed("t", 0, BigInt(offset), undefined), key, value: new Uint8Array() });
  }
  rows.trim(0, 2n);
  const offsets = keys.map((key) => rows.get(key)?.offset);
  assert.deepEqual(offsets, [2n, undefined, 2n]);
});

test("a record that arrives after its trim is dropped", () => {
  const rows = new Rows();
  for (const offset of [0, 1, 2]) {
    const key = Uint8Array.of(offset);
    rows.apply({ ...consumed("t", 0, BigInt(offset), undefined), key, value: key });
    rows.trim(0, 2n);
  }
  assert.equal(rows.records.size, 1);
});

test("a writer makes one write at a time, and none for another principal", async () => {
  const writers = new Writers();
  const lend = () => writers.lend(async (writer) => writer);
  const [first, second] = await Promise.all([lend(), lend()]);
  assert.deepEqual(await lend(), { id: second.id, sequence: 1 });
  const refusal = new KeldaError("PERMISSION_DENIED", "", { reason: "SESSION_NOT_OWNED" });
  await assert.rejects(writers.lend(() => Promise.reject(refusal)));
  assert.equal(new Set([first.id, second.id, (await lend()).id]).size, 3);
});

test("a refused writer is replaced once, unless its write may be stored", async () => {
  for (const isInDoubt of [false, true]) {
    const ids = new Set<string>();
    const written = new Writers().lend(async ({ id }, onDoubt) => {
      ids.add(id);
      if (isInDoubt) onDoubt();
      throw new KeldaError("PERMISSION_DENIED", "", { reason: "SESSION_NOT_OWNED" });
    });
    await assert.rejects(written, { code: isInDoubt ? "UNAVAILABLE" : "PERMISSION_DENIED" });
    assert.equal(ids.size, isInDoubt ? 1 : 2);
  }
});

test("no condition is dropped in silence", () => {
  assert.equal(conditionOf({}), undefined);
  for (const options of [{ ifRevision: undefined }, { ifRevision: null }, { ifAbsent: true }]) {
    assert.equal(conditionOf(options)?.case, "ifAbsent");
  }
  assert.deepEqual(conditionOf({ ifRevision: 0n }), { case: "ifRevision", value: 0n });
  for (const options of [{ ifRevision: 0n, ifAbsent: true }, { ifRevision: "" as never }]) {
    assert.throws(() => conditionOf(options), { code: "INVALID_ARGUMENT" });
  }
});
