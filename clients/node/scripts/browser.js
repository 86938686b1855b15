// Uses examples/browser in headless Chromium, against a broker of its own from $KELDA.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { Client } from "@kelda/client";
import { chromium } from "playwright-core";

const FILES = {
  "/": ["text/html", readFileSync("build/page/index.html")],
  "/page.js": ["text/javascript", readFileSync("build/page/page.js")],
};
const pages = createServer((request, response) => {
  const [type, body] = FILES[request.url.split("?")[0]] ?? ["text/plain"];
  response.writeHead(body ? 200 : 404, { "content-type": type }).end(body);
});
let broker, browser, client, page;

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

async function freePort() {
  const server = createServer();
  const port = await listen(server);
  await once(server.close(), "close");
  return port;
}

before(async () => {
  assert.ok(process.env.KELDA, "set KELDA to the broker's binary");
  const executablePath = execFileSync("sh", ["-c", "command -v chromium"], {
    encoding: "utf8",
  }).trim();
  const origin = `http://127.0.0.1:${await listen(pages)}`;
  const port = await freePort();
  const flags = ["dev", "--ephemeral", "--port", port, "--allowed-origins", origin];
  broker = spawn(process.env.KELDA, flags, { stdio: ["ignore", "ignore", "inherit"] });
  client = new Client({ servers: `127.0.0.1:${port}` });
  for (const name of ["news", "orders"]) await client.admin.topics.create({ name });

  browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
  page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  await page.goto(`${origin}/?server=http://127.0.0.1:${port}`);
});

after(async () => {
  await browser?.close();
  broker?.kill("SIGKILL");
  pages.close();
  await client?.close();
});

test("the page lists the topics", async () => {
  await page.getByRole("button", { name: "orders" }).waitFor();
  await page.getByRole("button", { name: "news" }).waitFor();
});

test("it shows old records of a topic, and follows new ones", async () => {
  const producer = await client.producer("orders", { compression: "zstd" });
  await producer.send({ value: "one anvil ".repeat(10) });
  await page.getByRole("button", { name: "orders" }).click();
  await page.getByText("0/0: one anvil").waitFor();
  await producer.send({ value: "two buckets" });
  await page.getByText("0/1: two buckets").waitFor();
  await producer.close();
});

test("it publishes to the topic that it follows", async () => {
  await page.getByRole("button", { name: "news" }).click();
  await page.getByLabel("Value").fill("grüße");
  await page.getByRole("button", { name: "Publish" }).click();
  await page.getByText("0/0: grüße").waitFor();
  assert.equal(await page.getByRole("listitem").count(), 1);
  const values = [];
  for await (const { value } of await client.reader("news"))
    values.push(Buffer.from(value).toString());
  assert.deepEqual(values, ["grüße"]);
  assert.equal(await page.locator("#error").textContent(), "");
});

test("it shows the broker's error", async () => {
  await client.admin.topics.delete({ name: "orders" });
  await page.getByRole("button", { name: "orders" }).click();
  await page.getByRole("alert").getByText("orders").waitFor();
});
