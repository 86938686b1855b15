import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { Client } from "../src/index.js";
import { TopicService } from "../src/proto.js";
import { connect, forever, refusal, serve } from "./support.js";

const { getTopic, createTopic, listTopics } = TopicService.method;

test("a call is repeated, but not before the time that the broker names", async (t) => {
  const times: number[] = [];
  await using client = await connect(t, (router) =>
    router.rpc(getTopic, () => {
      if (times.push(performance.now()) === 1) throw refusal(8, "QUOTA_EXCEEDED", 100);
      return { topic: { name: "t" } };
    }),
  );
  assert.equal((await client.admin.topics.get({ name: "t" })).name, "t");
  assert.ok(Number(times[1]) - Number(times[0]) >= 100);
});

test("a call fails at once if the broker's delay ends after the deadline", async (t) => {
  await using client = await connect(t, (router) =>
    router.rpc(getTopic, () => Promise.reject(refusal(8, "QUOTA_EXCEEDED", 7_200_000))),
  );
  const call = client.admin.topics.get({ name: "t" }, { timeoutMs: 3_600_000 });
  await assert.rejects(call, { reason: "QUOTA_EXCEEDED", retryAfterMs: 7_200_000 });
});

test("a create is repeated only while it certainly had no effect", async (t) => {
  const reasons = ["NOT_READY", "CHANGE_UNKNOWN", "NOT_READY"];
  await using client = await connect(t, (router) =>
    router.rpc(createTopic, () => Promise.reject(refusal(14, reasons.shift() ?? ""))),
  );
  await assert.rejects(client.admin.topics.create({ name: "t" }), { reason: "CHANGE_UNKNOWN" });
});

test("a call ends at its deadline, at its signal, and when the client closes", async (t) => {
  const client = await connect(t, (router) => router.rpc(getTopic, () => forever));
  const { topics } = client.admin;
  await assert.rejects(topics.get({}, { timeoutMs: 20 }), { code: "DEADLINE_EXCEEDED" });
  await assert.rejects(topics.get({}, { signal: AbortSignal.timeout(20) }), {
    name: "TimeoutError",
  });
  await Promise.all([assert.rejects(topics.get({}), { code: "CANCELLED" }), client.close()]);
});

test("a malformed request is not repeated", async (t) => {
  await using client = await connect(t, () => {});
  await assert.rejects(client.admin.topics.create({ partitionCount: 0.5 }), {
    code: "INVALID_ARGUMENT",
  });
});

test("calls pass over a silent node, and spread over the others", async (t) => {
  const silent = createServer((socket) => socket.on("error", () => {}).resume());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  t.after(() => silent.close());
  const named = (name: string) =>
    serve(t, (router) => router.rpc(getTopic, () => ({ topic: { name } })));
  const servers = [
    `127.0.0.1:${(silent.address() as AddressInfo).port}`,
    await named("a"),
    await named("b"),
  ];
  await using client = new Client({ servers });
  const seen = new Set<string>();
  while (seen.size < 2) seen.add((await client.admin.topics.get({})).name);
});

test("a refused token is read again, and is final if it has not changed", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "kelda-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const tokenFile = join(folder, "token");
  writeFileSync(tokenFile, "old\n");
  const seen: unknown[] = [];
  await using client = await connect(
    t,
    (router) =>
      router.rpc(createTopic, (_, { requestHeader }) => {
        seen.push(requestHeader.get("authorization"));
        writeFileSync(tokenFile, "new\n");
        throw new ConnectError("expired", Code.Unauthenticated);
      }),
    { tokenFile },
  );
  await assert.rejects(client.admin.topics.create({}), {
    code: "UNAUTHENTICATED",
    retryable: false,
  });
  assert.deepEqual(seen, ["Bearer old", "Bearer new"]);
});

test("a list follows its pages", async (t) => {
  await using client = await connect(t, (router) =>
    router.rpc(listTopics, ({ prefix, pageToken }) => ({
      topics: [{ name: prefix + pageToken }],
      nextPageToken: pageToken ? "" : "2",
    })),
  );
  const names = [];
  for await (const { name } of client.admin.topics.list({ prefix: "p" })) names.push(name);
  assert.deepEqual(names, ["p", "p2"]);
});
