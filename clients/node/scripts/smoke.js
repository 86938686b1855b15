// Checks the output of the quick start, the examples and the programs of the releases.
// smoke.sh runs it beside them.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { jsonValue, readJson } from "@kelda/client";
import { startBroker } from "@kelda/client/testing";

const timeout = 120_000;
const run = (file) => execFileSync(process.execPath, [file], { encoding: "utf8", timeout });

test("the quick start reads its record", () => {
  assert.match(run("quick-start.mjs"), /hello, Kelda/);
});

test("the package works as CommonJS", () => {
  assert.match(run("common.cjs"), /QUORUM greetings-node/);
});

test("the ten tasks run", () => {
  const output = run("tasks.js");
  assert.match(output, /partition \d, offset 0\nread 101 records/);
  assert.match(output, /resumed with one anvil/);
  assert.match(output, /log member has left\nthe queue worker has left/);
  assert.match(output, /no-such-topic is missing; retryable: false/);
});

test("the programs of the releases pass", () => {
  const programs = readdirSync(".").filter((name) => /^release-.*\.js$/.test(name));
  assert.ok(programs.length > 0);
  for (const program of programs) assert.match(run(program), /has passed/);
});

test("the fixture starts brokers of their own, and ends them", { timeout }, async () => {
  // With this variable, the broker would refuse to start.
  process.env.KELDA_WORKERS = "none";
  for (const { client, address, close } of await Promise.all([startBroker(), startBroker()])) {
    await client.admin.topics.create({ name: "orders" });
    await (await client.producer("orders")).send({ value: jsonValue({ address }) });
    const orders = [];
    for await (const record of await client.reader("orders")) orders.push(readJson(record));
    assert.deepEqual(orders, [{ address }]);
    await close();
    await assert.rejects(fetch(`http://${address}/health`));
  }
  await assert.rejects(startBroker({ flags: ["--no-such-flag"] }), /ended with 2.*no-such-flag/s);
  await assert.rejects(startBroker({ binary: "./missing" }), { code: "FAILED_PRECONDITION" });
});

test("the worker ships an order and stops at SIGTERM", { timeout }, async (t) => {
  const env = { ...process.env, PORT: "0", TOPIC: `orders-node-${Date.now()}` };
  const worker = spawn(process.execPath, ["worker.js"], {
    env,
    stdio: ["ignore", "pipe", "inherit"],
  });
  t.after(() => worker.kill("SIGKILL"));
  const exited = once(worker, "exit");
  const lines = createInterface({ input: worker.stdout })[Symbol.asyncIterator]();
  const line = async () => (await lines.next()).value;

  const url = `http://127.0.0.1:${(await line()).match(/\d+$/)}`;
  const posted = await fetch(`${url}/orders`, { method: "POST", body: "one anvil" });
  assert.deepEqual(await posted.json(), { partition: 0, offset: "0" });
  assert.equal(await line(), "shipped one anvil");
  assert.deepEqual(await (await fetch(`${url}/shipped`)).json(), ["one anvil"]);

  worker.kill("SIGTERM");
  assert.equal(await line(), "stopped");
  assert.deepEqual(await exited, [0, null]);
});
