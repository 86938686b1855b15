// Compares kelda_schema::json with @bufbuild/protobuf: compare.js DRIVER DESCRIPTOR_SET

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import {
  createFileRegistry,
  fromBinary,
  fromJsonString,
  toBinary,
  toJson,
} from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { Generator } from "./generate.js";

const CASES = 5000;
/** A merge can give an Any the bytes of another type. The oracle hides them, and Kelda must not. */
const FOREIGN_ANY = /^!\S*any\S*: (\S+ has no field|the wire type)/;
/** Base64 whose last character has bits that belong to no byte. The oracle drops them, and Kelda must not. */
const STRAY_BITS = /:"([\w+/-]{4})*[\w+/-]([^AQgw"=]|[\w+/-][^AEIMQUYcgkosw048"=])=*"/;
const [driver, set] = process.argv.slice(2);
const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(set)));
const type = registry.getMessage("test.All");
const generator = new Generator(registry, process.env.SEED ?? 1);

const encode = (text) => Buffer.from(toBinary(type, fromJsonString(type, text, { registry })));
const decode = (bytes) => toJson(type, fromBinary(type, bytes), { registry });
const generate = () => Array.from({ length: CASES }, () => JSON.stringify(generator.message(type)));

function attempt(convert) {
  try {
    return convert();
  } catch (error) {
    return error;
  }
}

/** Kelda writes the shortest text of a float, and the oracle that of the equal double. */
function parse(text) {
  const round = (it) => (typeof it === "number" ? Math.fround(it) : it);
  return JSON.parse(text, (name, value) => {
    if (name === "floats") return value.map(round);
    return /f32$/i.test(name) ? round(value) : value;
  });
}

function compare(title, direction, inputs, { ours, theirs, refusedMax, intended }) {
  const options = { input: `${inputs.join("\n")}\n`, encoding: "utf8", maxBuffer: 1 << 28 };
  const lines = execFileSync(driver, [direction, set, type.typeName], options).split("\n");
  let [refused, expectedDifferences, differences] = [0, 0, 0];
  for (const [index, input] of inputs.entries()) {
    const [line, expected] = [lines[index], attempt(() => theirs(input))];
    const found = line.startsWith("!") ? line : ours(line);
    if (line.startsWith("!") && expected instanceof Error) refused++;
    else if (intended?.(line, input)) expectedDifferences++;
    else if (!isDeepStrictEqual(found, expected) && differences++ < 10) {
      const oracle = expected instanceof Error ? expected.message : JSON.stringify(expected);
      console.log(`input  ${input}\nkelda  ${JSON.stringify(found)}\noracle ${oracle}\n`);
      process.exitCode = 1;
    }
  }
  console.log(
    `${title}: ${inputs.length} cases, ${refused} refused by both, ${expectedDifferences} differ by intent, ${differences} otherwise`,
  );
  assert(refused + expectedDifferences <= refusedMax * inputs.length, "too few cases are valid");
}

const read = (base64) => decode(Buffer.from(base64, "base64"));
const encoding = { ours: read, theirs: (text) => decode(encode(text)), refusedMax: 0 };
const decoding = { ours: parse, theirs: read, refusedMax: 0 };
const valid = generate();
const values = valid.map(encode);
const merged = values.map((it) => Buffer.concat([it, generator.pick(values)]));
const base64 = (bytes) => bytes.toString("base64");
compare("JSON in", "encode", valid, encoding);
compare("JSON out", "decode", values.map(base64), decoding);
compare("merged messages out", "decode", merged.map(base64), {
  ...decoding,
  refusedMax: 0.1,
  intended: (line) => FOREIGN_ANY.test(line),
});
generator.mistakes = 0.1;
compare("JSON with mistakes in", "encode", generate(), {
  ...encoding,
  refusedMax: 0.7,
  intended: (line, input) => line.endsWith("expected bytes as base64") && STRAY_BITS.test(input),
});
