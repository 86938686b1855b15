import assert from "node:assert/strict";
import { test } from "node:test";
import { jsonLine, preview, sizeOf, visible } from "../../../../console/web/values/bytes.js";
import { FORMATS, formatsOf, short } from "../../../../console/web/values/formats.js";
import { isMessage } from "../../../../console/web/values/protobuf.js";

const hex = (text) => Buffer.from(text.replaceAll(" ", ""), "hex");
const base64 = (data) => Buffer.from(data).toString("base64");
const pieces = (format, data) =>
  Array.from(short(FORMATS[format](Buffer.from(data))), ([text]) => text);
const shown = (format, data) => pieces(format, data).join("");

test("JSON is indented, and keeps its numbers, escapes and repeated names", () => {
  const value = { 'a":': ["\\", { b: null }, [], {}], "": "[,]" };
  assert.equal(shown("JSON", JSON.stringify(value)), JSON.stringify(value, null, 2));
  assert.equal(
    shown("JSON", '\ufeff{"a" :18446744073709551615,\r\n"a":-1.10E+400}'),
    '{\n  "a": 18446744073709551615,\n  "a": -1.10E+400\n}',
  );
});

test("the most likely format comes first", () => {
  for (const [data, format] of [
    ["\ufeff[1]", "JSON"],
    ["[1", "Text"],
    ["hi", "Text"],
    [hex("0801"), "Protobuf"],
    [hex("ff"), "Hex"],
    [hex("22ff22"), "Hex"],
  ]) {
    assert.equal(formatsOf(Buffer.from(data))[0], format, String(data));
  }
});

test("raw protobuf has exact numbers, texts, messages and bytes", () => {
  const message = hex(
    "08ffffffffffffffffff01 12026869 1a03089601 2201ff 2d0000c03f 31000000000000f03f",
  );
  assert.deepEqual(shown("Protobuf", message).split("\n"), [
    "1: 18446744073709551615  signed -1",
    '2: "hi"',
    "3: {",
    "  1: 150",
    "}",
    "4: bytes ff",
    "5: 1069547520  float 1.5",
    "6: 4607182418800017408  double 1",
    "",
  ]);
  for (const bad of [
    "",
    "08",
    "0880",
    "0001",
    "0a0261",
    "0d00",
    "0f",
    "08ffffffffffffffffff02",
    "808080801000",
  ])
    assert(!isMessage(hex(bad)), bad);
});

test("deep and long values come in short pieces with bounded indentation", () => {
  let message = hex("0801");
  while (message.length < 16_000)
    message = Buffer.concat([Buffer.of(10, message.length | 128, message.length >> 7), message]);
  assert.equal(shown("Protobuf", message).match(/\{/g).length, 16);
  assert.doesNotMatch(shown("JSON", "[".repeat(500) + "]".repeat(500)), / {49}/);
  for (const long of [`"${"😀".repeat(250_000)}"`, `"${"\\n".repeat(500_000)}"`]) {
    const all = pieces("JSON", long);
    assert(all.join("") === long && all.every((it) => it.length <= 4000 && it.isWellFormed()));
  }
});

test("hex has offsets and printable characters", () => {
  assert.match(
    shown("Hex", `${"a".repeat(16)}\nb`),
    /^000000 {2}(61 ){16} a{16}\n000010 {2}0a 62 +\.b\n$/,
  );
});

test("invisible characters are spelled out, and scripts and emoji stay", () => {
  assert.equal(
    visible("\0\r\u202e\u2066\u200b\ufeff"),
    "‹U+0000›␍‹U+202E›‹U+2066›‹U+200B›‹U+FEFF›",
  );
  assert.match(visible(`e${"\u0301".repeat(5)}`), /\u0301‹U\+0301›$/);
  const plain = "שלום\tहिन्दी\n👩\u200d💻";
  assert.equal(visible(plain), plain);
});

test("a preview is one line, and a cut within a character leaves it text", () => {
  assert.equal(preview(base64("ääää"), 3), "ä…");
  assert.equal(preview(base64("a\r\n  b")), "a↵b");
  assert.equal(preview(base64(hex("61c3"))), "61 c3");
  for (const size of [0, 1, 2, 3, 4]) assert.equal(sizeOf(base64("x".repeat(size))), size);
});

test("a line of JSON keeps a null header", () => {
  const { headers } = JSON.parse(jsonLine({ headers: [{ key: "h", nullValue: true }] }));
  assert.deepEqual(headers, [{ key: "h", value: "", null_value: true }]);
});

test("a line of JSON keeps 64 bits, a byte order mark and bytes", () => {
  const record = { key: base64("\ufeff"), value: "/w==", headers: [{}], ttlMs: "5" };
  assert.equal(
    jsonLine(record, { topic: "t", partition: 0, offset: 2n ** 63n - 1n }),
    '{"topic":"t","partition":0,"offset":9223372036854775807,"ttl_ms":5,"key":"\ufeff","value":null,"value_base64":"/w==","headers":[{"key":"","value":""}]}',
  );
});
