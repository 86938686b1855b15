import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Code, ConnectError } from "@connectrpc/connect";
import { Client, type TlsOptions } from "../src/index.js";
import { ClusterService, GroupService, TopicService } from "../src/proto.js";
import { connect, recorder, refusal, serve } from "./support.js";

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
  // A handler that never ends would leave the timer of its deadline behind, and the process alive.
  const client = await connect(t, (router) =>
    router.rpc(getTopic, async (_, { signal }) => {
      if (!signal.aborted) await once(signal, "abort");
      throw signal.reason;
    }),
  );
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

test("consumer groups, dead letters and a redrive follow their pages", async (t) => {
  await using client = await connect(t, (router) =>
    router.service(GroupService, {
      listGroups: ({ pageToken }) => ({
        groups: [{ name: `g${pageToken}` }],
        nextPageToken: pageToken ? "" : "2",
      }),
      listDeadLetters: ({ startOffset }) => ({
        deadLetters: [{ offset: startOffset }],
        nextOffset: startOffset ? undefined : 5n,
      }),
      redriveDeadLetters: ({ startOffset, endOffset }) =>
        startOffset
          ? { redrivenCount: endOffset }
          : { redrivenCount: 1n, nextOffset: 5n, endOffset: 10n },
    }),
  );
  const { groups } = client.admin;
  const seen = [];
  for await (const { name } of groups.list()) seen.push(name);
  for await (const { offset } of groups.listDeadLetters({})) seen.push(offset);
  assert.deepEqual([seen, await groups.redriveDeadLetters({})], [["g", "g2", 0n, 5n], 11n]);
});

test("a watch joins the parts of a state, and starts anew after a broken stream", async (t) => {
  const part = (name: string, more: boolean) => ({ topics: [{ name }], more });
  let streams = 0;
  await using client = await connect(t, (router) =>
    router.rpc(ClusterService.method.watchCluster, async function* () {
      yield { event: { case: "state", value: part(`a${++streams}`, true) } };
      if (streams === 1) throw refusal(14, "NOT_READY");
      yield { event: { case: "state", value: part("b", false) } };
      yield { event: { case: "heartbeat", value: {} } };
      yield { event: { case: "change", value: part("c", false) } };
      throw refusal(7, "");
    }),
  );
  const seen: string[] = [];
  const watching = async () => {
    for await (const { type, update } of client.admin.cluster.watch()) {
      seen.push(`${type} ${update.topics.map(({ name }) => name)}`);
    }
  };
  await assert.rejects(watching, { code: "PERMISSION_DENIED" });
  assert.deepEqual(seen, ["state a2,b", "change c"]);
});

test("a certificate without its key, or a malformed one, is refused at once", () => {
  const make = (tls: TlsOptions) => () => new Client({ servers: "127.0.0.1:1", tls });
  assert.throws(make({ certFile: "package.json" }), { code: "INVALID_ARGUMENT" });
  assert.throws(make({ certFile: "package.json", keyFile: "package.json" }), /PEM/);
});

test("an address without its host or port is refused at once", () => {
  for (const servers of ["127.0.0.1", ":8080", "[::1]", "http://broker"]) {
    assert.throws(() => new Client({ servers }), { code: "INVALID_ARGUMENT" }, servers);
  }
});

test("a call succeeds if all nodes are slow", async (t) => {
  const slow = () =>
    serve(t, (router) => {
      router.rpc(ClusterService.method.getStatus, () => setTimeout(3200, { ready: true }));
      router.rpc(TopicService.method.deleteTopic, () => ({}));
    });
  const servers = [await slow(), await slow()];
  await using client = new Client({ servers, timeoutMs: 30_000, logger: recorder() });
  await client.admin.topics.delete({ name: "t" });
});
