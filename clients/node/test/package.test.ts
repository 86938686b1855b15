import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

test("the manifest at the top of the repository describes the same package", () => {
  // npm installs only the top folder of a git repository.
  const top = JSON.parse(readFileSync("../../package.json", "utf8"));
  const moved = readFileSync("package.json", "utf8").replace(
    /"(\.\/)?dist/g,
    '"$1clients/node/dist',
  );
  const { type: _type, devDependencies: _tools, ...own } = JSON.parse(moved);
  assert.deepEqual({ ...top, scripts: own.scripts }, own);
});
