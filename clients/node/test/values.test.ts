import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { checkedRecord } from "../src/check/record.js";
import { NackError } from "../src/index.js";
import { CreditSchema, HeaderSchema } from "../src/proto.js";
import {
  jsonValue,
  protobufValue,
  readJson,
  readJsonExact,
  readProtobuf,
  readText,
} from "../src/web.js";

test("text, JSON and protobuf come back as they were sent", () => {
  assert.equal(readText({ value: Buffer.from("\ufeffgrüß") }), "\ufeffgrüß");
  assert.deepEqual(readJson({ value: Buffer.from(jsonValue({ a: ["ü", null] })) }), {
    a: ["ü", null],
  });
  const value = protobufValue(HeaderSchema, { key: "k" });
  assert.deepEqual([[...value], readProtobuf(HeaderSchema, { value }).key], [[10, 1, 107], "k"]);
});

test("readJsonExact has a bigint for each unsafe integer, and jsonValue writes it back", () => {
  const id = "1190000000000000123";
  const text = `{"a":[-${id},"${id}"],"b":9007199254740992,"c":9007199254740991,"d":1e+21}`;
  const data = readJsonExact({ value: Buffer.from(text) });
  assert.deepEqual(data, { a: [-BigInt(id), id], b: 2n ** 53n, c: 2 ** 53 - 1, d: 1e21 });
  assert.equal(jsonValue(data), text);
  assert.equal(jsonValue(1n), "1");
  assert.equal(readJsonExact({ value: Buffer.from(`0.${id}`) }), Number(`0.${id}`));
});

test("readJson has only numbers, so that arithmetic never throws", () => {
  const records = [{ value: Buffer.from("1700000000123456789") }];
  assert.deepEqual(records.map(readJson), [Number(1700000000123456789n)]);
});

test("a value that would lose its content is refused", () => {
  for (const call of [
    () => jsonValue(undefined),
    () => jsonValue({ items: new Set([1]) }),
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
