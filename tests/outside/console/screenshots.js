// Takes pictures of the views: node screenshots.js FOLDER [PATTERN]. The README's is overview-light.png.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { launch, newTab } from "./harness/browser.js";
import { Cluster } from "./harness/cluster.js";
import { seed, traffic } from "./harness/shop.js";

const [folder, pattern = ""] = process.argv.slice(2);
if (!folder) throw new Error("usage: node screenshots.js FOLDER [PATTERN]");
const LOOKS = [
  ["dark", "dark", 1360],
  ["phone", "light", 400],
  ["light", "light", 1360],
];

const cluster = new Cluster();
await cluster.start();
const browser = await launch();
const { page, open, problems } = await newTab(browser, cluster);

/** `seconds` lets the rates and charts fill. */
async function take(name, hash, { seconds = 1, click, token, file } = {}) {
  if (!new RegExp(pattern).test(name)) return;
  await open(hash, { token });
  if (click) await page.getByRole("button", { name: click }).first().click();
  if (file) await page.locator("[type=file]").setInputFiles(file);
  await sleep(seconds * 1000);
  const fullPage = !(await page.locator("dialog").count());
  for (const [look, colorScheme, width] of LOOKS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 860 });
    if (fullPage) {
      // A taller window, so that the sidebar is as tall as the picture.
      const height = await page.evaluate(() => document.documentElement.scrollHeight);
      await page.setViewportSize({ width, height: Math.min(height, 1500) });
    }
    await page.screenshot({ path: `${folder}/${name}-${look}.png` });
  }
}

/** A typed topic with two versions and a filter. Returns a descriptor set that lacks the filter's field. */
async function seedSchema() {
  const update = (topic, fields) => {
    const source = `syntax = "proto3"; package shop.v1; message Refund { string id = 1; ${fields} }`;
    writeFileSync(join(cluster.folder, "refund.proto"), source);
    cluster.cli(["schema", "update", topic, "--proto=refund.proto", "--message=shop.v1.Refund"]);
  };
  cluster.shell("kelda topic create refunds; kelda topic create drafts");
  update("refunds", "int64 total = 2;");
  update("refunds", "int64 total = 2; string cause = 3;");
  update("drafts", 'reserved 2; reserved "total"; string cause = 3;');
  cluster.shell(
    "kelda group create large-refunds --topic refunds --mode queue --lease 2m --filter 'value.total > 100'",
  );
  const { version } = await cluster.call("SchemaService/GetSchema", { topic: "drafts" });
  await cluster.call("TopicService/DeleteTopic", { name: "drafts" });
  const buffer = Buffer.from(version.schema.descriptorSet, "base64");
  return { name: "refund.binpb", mimeType: "application/octet-stream", buffer };
}

await take("sign-in", "", { token: null });
await take("empty", "");
const { readerToken } = await seed(cluster);
const done = new AbortController();
const producing = traffic(cluster, done.signal);
// By then the failures of the seed are more than a minute old, and raise no warning.
await take("overview", "", { seconds: 70 });
await take("reader", "", { token: readerToken });
await take("topics", "#/topics", { seconds: 10 });
await take("topic-create", "#/topics?create=1");
await take("topic", "#/topics/orders", { seconds: 10 });
await take("topic-delete", "#/topics/orders", { click: "Delete", seconds: 2 });
const file = await seedSchema();
await take("schema", "#/topics/refunds/schema");
await take("schema-choose", "#/topics/refunds/schema", { click: "Upload" });
await take("schema-upload", "#/topics/refunds/schema", { click: "Upload", file, seconds: 2 });
await take("schema-revert", "#/topics/refunds/schema", { click: "Revert", seconds: 2 });
await take("records", "#/records/orders");
const filter = encodeURIComponent('value.total > 100 && value.currency == "EUR"');
await take("records-filtered", `#/records/orders?filter=${filter}`, { seconds: 3 });
await take("records-columns", "#/records/orders", { click: "Columns" });
await take("record", "#/records/orders?partition=0&offset=1");
await take("groups", "#/groups", { seconds: 7 });
await take("group-log", "#/groups/billing", { seconds: 7 });
await take("group-queue", "#/groups/mailer");
await take("group-create", "#/groups", { click: "Create" });
await take("group-declared", "#/groups/large-refunds");
await take("group-edit", "#/groups/large-refunds", { click: "Edit" });
await take("group-delete", "#/groups/billing", { click: "Delete" });
await take("group-reset", "#/groups/mailer", { click: "Reset" });
await take("dead-letters", "#/dead-letters/mailer");
await take("dead-letter", "#/dead-letters/mailer?offset=0");
await take("dead-letters-retry", "#/dead-letters/mailer", { click: "Retry all" });
await take("cluster", "#/cluster");
await take("access", "#/access");
for (const tab of ["grants", "quotas", "audit"]) await take(`access-${tab}`, `#/access/${tab}`);
done.abort();
await producing;
await Promise.all([browser.close(), cluster.stop()]);
if (problems.length) throw new Error(problems.join("\n"));
