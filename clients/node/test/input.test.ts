// Tokens and lists of servers as people type and save them.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { withEnvironment } from "../src/environment.js";
import { Client, type ClientOptions } from "../src/index.js";
import { memberSettings } from "../src/member/settings.js";
import { addresses } from "../src/net/channel.js";
import { TopicService } from "../src/proto.js";
import { serve } from "./support.js";

const SAVED = "\ufeff secret \r\n";

test("a token with a byte order mark, CRLF and spaces is the clean one", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "kelda-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const servers = await serve(t, (router) =>
    router.rpc(TopicService.method.getTopic, (_, { requestHeader }) => ({
      topic: { name: requestHeader.get("authorization") ?? "" },
    })),
  );
  const sent = async (options: Partial<ClientOptions>) => {
    await using client = new Client({ servers, ...options });
    return (await client.admin.topics.get({})).name;
  };
  assert.equal(await sent({ token: SAVED }), "Bearer secret");
  const tokenFile = join(folder, "token");
  const utf16 = () => Buffer.from(SAVED, "utf16le");
  for (const content of [Buffer.from(SAVED), utf16(), utf16().swap16()]) {
    writeFileSync(tokenFile, content);
    assert.equal(await sent({ tokenFile }), "Bearer secret");
  }
});

test("a list of servers with a byte order mark, CRLF and spaces is the clean one", () => {
  for (const typed of [
    "a:1, b:2,",
    "\ufeffa:1\r\nb:2\r\n",
    ["a:1, b:2"],
    ["\ufeffa:1\r", " b:2 ", ""],
  ]) {
    assert.deepEqual(addresses(typed), ["a:1", "b:2"]);
  }
});

test("an address may have a scheme, and TLS is never dropped", async (t) => {
  const address = await serve(t, (router) =>
    router.rpc(TopicService.method.getTopic, () => ({ topic: {} })),
  );
  await using client = new Client({ servers: `http://${address}/` });
  await client.admin.topics.get({});
  for (const servers of ["https://a:1,http://b:1", "grpc://a:1", "http://a:1/b", "https://a"]) {
    assert.throws(() => new Client({ servers }), { code: "INVALID_ARGUMENT" }, servers);
  }
});

test("a mode is read in every spelling", () => {
  const read = (mode: string) => memberSettings({ group: "g", mode: mode as "log" }).mode;
  const spellings = ["queue_by_key", "QueueByKey", "GROUP_MODE_QUEUE_BY_KEY", "LOG"];
  assert.deepEqual(spellings.map(read), ["queue-by-key", "queue-by-key", "queue-by-key", "log"]);
  assert.throws(() => read("queues"), /log, queue, queue-by-key/);
});

test("variables fill in the options that are not given", () => {
  const file = "package.json";
  const variables = { KELDA_SERVER: "a:1, b:2", KELDA_CA_FILE: file, KELDA_TOKEN: SAVED };
  const { servers, tls, token } = withEnvironment({}, variables);
  assert.deepEqual([servers, Object(tls).caFile, token], [["a:1", "b:2"], file, "secret"]);
  const own = { servers: ["c:3"], tls: false, tokenFile: "own" };
  assert.deepEqual(withEnvironment(own, variables), own);
  for (const KELDA_SERVER of [
    undefined,
    "localhost:1,http://127.0.0.2:1/,[::1]:1",
    "https://a:1",
  ]) {
    assert.equal(withEnvironment({}, { KELDA_SERVER, KELDA_TOKEN: SAVED }).token, "secret");
  }
  for (const wrong of [
    { KELDA_SERVER: " " },
    { KELDA_SERVER: "localhost:1@a:1" },
    { KELDA_TOKEN_FILE: file },
    { KELDA_TOKEN_FILE: "secret" },
    { KELDA_KEY_FILE: file },
  ]) {
    const read = () => withEnvironment({}, { ...wrong, KELDA_TOKEN: SAVED });
    assert.throws(read, { code: "INVALID_ARGUMENT", message: /^(?!.*secret).*KELDA_/ });
  }
});
