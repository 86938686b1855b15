// Programs that end carelessly, each in a process of its own.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { type TestContext, test } from "node:test";
import { forever, producing, refusal, serve, subscribing } from "./support.js";

async function program(t: TestContext, broker: Parameters<typeof serve>[1], body: string) {
  const source = `import { Client } from "${new URL("../src/index.js", import.meta.url)}";
    const client = new Client({ servers: "${await serve(t, broker)}" });
    ${body}`;
  return new Promise<{ code: unknown; stdout: string; stderr: string }>((resolve) => {
    const flags = ["--input-type=module", "--eval", source];
    execFile(process.execPath, flags, { timeout: 60_000 }, (error, stdout, stderr) =>
      resolve({ code: error ? error.code : 0, stdout, stderr }),
    );
  });
}

const ENQUEUE = `const producer = await client.producer("t", { lingerMs: 100_000 });
  for (const value of "abc") await producer.enqueue({ value });`;

test("a program without a close sends its records, and ends", async (t) => {
  let stored = 0;
  const broker = producing(async ({ payload }) => {
    if (payload.case === "batch") stored += payload.value.recordCount;
    return 0n;
  });
  const { code, stderr } = await program(t, broker, ENQUEUE);
  assert.deepEqual([code, stderr, stored], [0, "", 3]);
});

test("a program that exits before the acks fails, and counts the records", async (t) => {
  const { code, stderr } = await program(
    t,
    producing(() => forever),
    `${ENQUEUE} process.exit(0);`,
  );
  assert.equal(code, 1);
  assert.match(stderr, /producer of t: 3 records were not stored/);
});

test("a program whose records have failed unseen fails", async (t) => {
  const broker = producing(() => Promise.reject(refusal(5, "UNKNOWN_TOPIC")));
  const { code, stderr } = await program(t, broker, ENQUEUE);
  assert.equal(code, 1);
  // The stream ends before the ack.
  const failed = "3 records have failed: UNKNOWN_TOPIC; the record may have been written";
  assert.match(stderr, new RegExp(`${failed}\\n.*3 records were not stored`));
});

test("a producer can keep the process alive until its close", async (t) => {
  const body = `await client.producer("t", { keepProcessAlive: true });
    setTimeout(() => client.close().then(() => console.log("closed")), 100).unref();`;
  const { code, stdout } = await program(
    t,
    producing(() => forever),
    body,
  );
  assert.deepEqual([code, stdout], [0, "closed\n"]);
});

test("a close throws, once, the error of a member that nobody has awaited", async (t) => {
  const broker = subscribing(() => {
    throw refusal(9, "MEMBER_FENCED");
  });
  const body = `for (const isClient of [false, true]) {
      const member = client.member({ group: "g", mode: "queue" });
      member.run(() => {});
      await new Promise((resolve) => process.once("unhandledRejection", resolve));
      for (const _ of [1, 2]) await (isClient ? client : member).close().catch((it) => console.log(it.reason));
    }`;
  assert.equal((await program(t, broker, body)).stdout, "MEMBER_FENCED\n".repeat(2));
});
