import assert from "node:assert/strict";
import { test } from "node:test";
import {
  fieldsOf,
  parsePath,
  pathsInFilter,
  pathText,
} from "../../../../console/web/values/fields.js";
import { changes, valuesOf } from "../../../../console/web/views/groups/settings.js";

test("fields keep their digits and their order, whatever their names are", () => {
  const json =
    '{"b":1.10, "2":-1e400, "__proto__":{"constructor":"n1"}, "l":[18446744073709551615,{"x":null}]}';
  assert.deepEqual(
    [...fieldsOf(json, [["l", "1", "x"], ["l", "length"], ["toString"]])],
    [
      ["b", "1.10"],
      ["[2]", "-1e400"],
      ["__proto__.constructor", "n1"],
      ["l", '[18446744073709551615,{"x":null}]'],
      ["l[1].x", "null"],
    ],
  );
  for (const other of ["", "text", "7", '{"a":']) assert.equal(fieldsOf(other, [["a"]]).size, 0);
});

test("a wide or deep value gives few and short texts, and still the wanted field", () => {
  const wide = JSON.stringify(
    Object.fromEntries(Array.from({ length: 999 }, (_, it) => [`f${it}`, it])),
  );
  const fields = fieldsOf(wide, [["f998"]]);
  assert.deepEqual([fields.size, fields.get("f998")], [65, "998"]);
  const deep = `{"a":${"[".repeat(100_000)}${"]".repeat(100_000)}}`;
  assert.equal(fieldsOf(deep, []).get("a"), `${"[".repeat(81)}…`);
});

test("a filter names fields, but its strings, comments and methods do not", () => {
  const filter = `has(value.a.b) && value['c d'][0].size() > 1 && key == "value.no" && x.value.no // value.no
    && value.contains("e") && value.items.exists(i, i.n > 1)`;
  assert.deepEqual(pathsInFilter(filter), [["a", "b"], ["c d", "0"], ["items"]]);
  for (const path of [["a", "0", "b"], ['"\\\n', ""], ["ü.x"]])
    assert.deepEqual(parsePath(pathText(path)), path);
});

test("an edit of a consumer group sends only what has changed its meaning", () => {
  const config = { leaseMs: 30_000, attemptsMax: 9, retryDelayMs: 0 };
  const before = valuesOf({ topics: { names: ["b", "a"], prefix: "p" }, config, filter: "a\r\n" });
  const same = { ...before, topics: "p* b,a", leaseMs: "0.5m", retryDelayMs: "0" };
  assert.deepEqual(changes(before, same, true), { request: {}, flags: [] });
  const undeclared = { "undeclare-leaseMs": "on", "undeclare-attemptsMax": "on" };
  assert.deepEqual(
    changes(before, { ...before, ...undeclared, attemptsMax: "", filter: "" }, true).request,
    {
      config: { attemptsMax: 5 },
      filter: "",
      undeclare: ["lease_ms"],
    },
  );
  for (const topics of ["", "*", "a* b*"])
    assert.throws(() => changes(before, { ...before, topics }, true));
});
