import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { checkedRecord } from "../src/check/record.js";
import { NackError } from "../src/index.js";
import { CreditSchema, HeaderSchema } from "../src/proto.js";
import { jsonValue, protobufValue, readJson, readProtobuf, readText } from "../src/web.js";

test("text, JSON and protobuf come back as they were sent", () => {
  assert.equal(readText({ value: Buffer.from("\ufeffgrüß") }), "\ufeffgrüß");
  assert.deepEqual(readJson({ value: Buffer.from(jsonValue({ a: ["ü", null] })) }), {
    a: ["ü", null],
  });
  const value = protobufValue(HeaderSchema, { key: "k" });
  assert.deepEqual([[...value], readProtobuf(HeaderSchema, { value }).key], [[10, 1, 107], "k"]);
});

test("an integer that a number would round is read as a bigint", () => {
  const id = "1190000000000000123";
  const value = Buffer.from(`{"a":[-${id},"${id}"],"b":9007199254740992,"c":0.${id}}`);
  assert.deepEqual(readJson({ value }), { a: [-BigInt(id), id], b: 2 ** 53, c: Number(`0.${id}`) });
});

test("a value that would lose its content is refused", () => {
  for (const call of [
    () => jsonValue(undefined),
    () => jsonValue({ items: new Set([1]) }),
    () => jsonValue(1n),
    () => jsonValue({ price: Number.NaN }),
    () => checkedRecord({ key: "🌊".slice(0, 1), value: "🌊" }),
    () => protobufValue(HeaderSchema, { name: "k" } as never),
    () => protobufValue(HeaderSchema, create(CreditSchema) as never),
    () => readText({}),
    () => readText({ value: Uint8Array.of(255) }),
    () => readJson({ value: Buffer.from("{") }),
    () => readProtobuf(HeaderSchema, { value: Uint8Array.of(10, 5) }),
    () => new NackError("busy", { delayMs: -1 }),
    () => new NackError({ delayMs: 5 } as never),
  ]) {
    assert.throws(call, { code: "INVALID_ARGUMENT" }, `${call}`);
  }
});
