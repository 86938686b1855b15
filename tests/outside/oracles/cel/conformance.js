// Runs CEL's conformance cases: node conformance.js EXAMPLE
// A case must get its expected answer, or be refused when it is compiled. counts.json pins how many do which.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { getTestRegistry } from "@bufbuild/cel-spec/testdata/registry.js";
import { getConformanceSuite } from "@bufbuild/cel-spec/testdata/tests.js";
import { create, fromBinary, toBinary, toJson } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

const SEPARATOR = "<|>";
const TYPES = {
  int64Value: "int",
  uint64Value: "uint",
  nullValue: "null_type",
};
const MESSAGE_LITERAL = /\bTestAllTypes\{.*\}/s;

const registry = getTestRegistry();
const cases = getConformanceSuite().suites.flatMap((file) =>
  file.suites.flatMap((section) =>
    section.tests.map((test) => ({
      ...test.original,
      file: file.name,
      section: section.name,
    })),
  ),
);

// Kelda has no message literals. Where one case states the bytes of a literal, the cases that read it get these as `this`.
const messages = new Map(
  cases
    .filter((test) => test.resultMatcher.value?.kind?.case === "objectValue")
    .map((test) => [test.container + test.expr, test.resultMatcher.value.kind.value]),
);

function hex(number, digits) {
  return number.toString(16).padStart(digits, "0");
}

/** A value as the text of an expression. */
function literal({ kind: { case: kind, value } }) {
  switch (kind) {
    case "nullValue":
      return "null";
    case "uint64Value":
      return `${value}u`;
    case "doubleValue":
      return `double('${value}')`;
    case "stringValue":
      return `'${[...value].map((character) => `\\U${hex(character.codePointAt(0), 8)}`).join("")}'`;
    case "bytesValue":
      return `b'${[...value].map((byte) => `\\x${hex(byte, 2)}`).join("")}'`;
    case "listValue":
      return `[${value.values.map(literal)}]`;
    case "mapValue":
      return `{${value.entries.map((entry) => `${literal(entry.key)}: ${literal(entry.value)}`)}}`;
    case "objectValue":
      return "this";
    default:
      return String(value);
  }
}

/** A rule gives only text, so it prints the type and each part of the result. Returns [expression, expected] for each. */
function probes(path, expected) {
  const { case: kind, value } = expected.kind;
  const type = [`type(${path})`, TYPES[kind] ?? kind.replace("Value", "")];
  const size = (items) => [`size(${path})`, items.length];
  switch (kind) {
    case "listValue":
      return [
        type,
        size(value.values),
        ...value.values.flatMap((item, index) => probes(`${path}[${index}]`, item)),
      ];
    case "mapValue":
      return [
        type,
        size(value.entries),
        ...value.entries.flatMap((entry) => probes(`${path}[${literal(entry.key)}]`, entry.value)),
      ];
    case "bytesValue":
      return [type, size(value), [`${path} == ${literal(expected)}`, "true"]];
    case "nullValue":
      return [type];
    case "objectValue": {
      // A timestamp or a duration prints as in JSON. Any other message must be refused.
      const schema = registry.getMessage(value.typeUrl.split("/").at(-1));
      return [
        [`type(${path})`, schema.typeName],
        [path, toJson(schema, fromBinary(schema, value.value), { registry })],
      ];
    }
    default:
      return [type, [path, kind === "doubleValue" ? value : String(value)]];
  }
}

/** The probes of a case, or null if it expects an error. A case of the type checker states no value. */
function expectation({ resultMatcher: { case: matcher, value } }) {
  if (matcher === "evalError") return null;
  if (matcher === "typedResult") return value.result ? probes("dyn(result)", value.result) : [];
  return probes("dyn(result)", value ?? { kind: { case: "boolValue", value: true } });
}

function request(test) {
  const inContainer = registry.getMessage(`${test.container}.TestAllTypes`);
  let subject = {
    typeUrl: inContainer?.typeName ?? "google.protobuf.Empty",
    value: [],
  };
  let text = test.expr.replace(MESSAGE_LITERAL, (found) => {
    const known =
      found === "TestAllTypes{}" && inContainer ? subject : messages.get(test.container + found);
    subject = known ?? subject;
    return known ? "this" : found;
  });
  for (const [name, { kind }] of Object.entries(test.bindings)) {
    if (kind.value.kind.case === "objectValue") subject = kind.value.kind.value;
    text = `[${literal(kind.value)}].map(${name}, ${text}\n)[0]`;
  }
  const parts = (expectation(test) ?? []).map(([expression]) => expression);
  return {
    rule: `[${text}\n].map(result, 'result${`${SEPARATOR}%s`.repeat(parts.length)}'.format([${parts}]))[0]`,
    message: subject.typeUrl.split("/").at(-1),
    bytes: [...subject.value],
  };
}

function isRight(test, answer) {
  if (test.checkOnly) return true;
  const expected = expectation(test);
  if (expected === null || "failed" in answer) return expected === null && "failed" in answer;
  const parts = answer.text.split(SEPARATOR).slice(1);
  return expected.every(([, want], index) =>
    Object.is(typeof want === "number" ? Number(parts[index]) : parts[index], want),
  );
}

function descriptors() {
  const withImports = (file) => [...file.dependencies.flatMap(withImports), file];
  const files = new Set([...registry].flatMap((type) => withImports(type.file)));
  // Generated code leaves the names of the imports out of its descriptors.
  const file = [...files].map(({ proto, dependencies }) => ({
    ...proto,
    dependency: dependencies.map((other) => other.proto.name),
  }));
  return [...toBinary(FileDescriptorSetSchema, create(FileDescriptorSetSchema, { file }))];
}

// The suite has its cases of enums twice, for two modes that contradict each other. In Kelda an enum is an int.
const chosen = cases.filter(
  (test) => !(test.file === "enums" && test.section.startsWith("strong_")),
);
const input = JSON.stringify({
  descriptors: descriptors(),
  cases: chosen.map(request),
});
const answers = execFileSync(process.argv[2], {
  input,
  encoding: "utf8",
  timeout: 300_000,
})
  .trim()
  .split("\n");
assert.equal(answers.length, chosen.length);

const counts = {};
const wrong = [];
for (const [index, test] of chosen.entries()) {
  const answer = JSON.parse(answers[index]);
  const line = `${test.file}/${test.section}/${test.name}: ${test.expr} gave ${answers[index]}`;
  if (process.env.VERBOSE) console.log(line);
  counts[test.file] ??= { right: 0, refused: 0 };
  if ("refused" in answer) counts[test.file].refused++;
  else if (isRight(test, answer)) counts[test.file].right++;
  else wrong.push(line);
}
assert.equal(wrong.length, 0, wrong.join("\n"));
assert.deepEqual(counts, JSON.parse(readFileSync(new URL("counts.json", import.meta.url), "utf8")));
const total = (outcome) => Object.values(counts).reduce((sum, count) => sum + count[outcome], 0);
console.log(`CEL conformance: ${total("right")} right, ${total("refused")} refused, none wrong`);
