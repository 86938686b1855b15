import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { Client, KeldaError } from "../src/index.js";
import { blamesNode } from "../src/net/failures.js";
import { TopicService } from "../src/proto.js";
import { connect, producing, refusal, status } from "./support.js";

test("a node that cannot authenticate is blamed, and the change is repeated", async (t) => {
  assert.ok(blamesNode(KeldaError.fromStatus(status(14, "AUTH_UNAVAILABLE"))));
  let calls = 0;
  await using client = await connect(t, (router) =>
    router.rpc(TopicService.method.createTopic, () => {
      if (++calls === 1) throw refusal(14, "AUTH_UNAVAILABLE");
      return { topic: {} };
    }),
  );
  await client.admin.topics.create({});
  assert.equal(calls, 2);
});

test("no client, producer or error shows the token", async (t) => {
  await using client = await connect(
    t,
    producing(async () => 0n),
    { token: "hush" },
  );
  const error = await client.admin.topics.get({}).catch((thrown) => thrown);
  const shown = inspect([client, await client.producer("t"), error], { depth: null });
  assert.ok(!shown.includes("hush"));
});

test("a CA file without a certificate is refused at once", () => {
  const make = (caFile: string) => () => new Client({ servers: "127.0.0.1:1", tls: { caFile } });
  assert.throws(make("/dev/null"), { code: "INVALID_ARGUMENT" });
  assert.throws(make("package.json"), /PEM/);
});
