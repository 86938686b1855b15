// Tokens and lists of servers as people type and save them.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Client, type ClientOptions } from "../src/index.js";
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
