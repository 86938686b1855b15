import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import {
  column,
  copies,
  create,
  downloaded,
  enter,
  press,
  produce,
  range,
  sees,
  shows,
} from "../harness/records.js";

const FIELDS = "string note = 1; int64 total = 2;";
const order = (total) => JSON.stringify({ total: String(total) });
const send = (topic, totals) =>
  cluster.cli(["produce", topic], { input: totals.map(order).join("\n") });
const figure = (page, label, value) =>
  eventually(async () =>
    assert.equal(await page.locator(`dt:text-is("${label}") + dd`).textContent(), value),
  );

function setSchema(topic, fields = FIELDS) {
  const source = `syntax = "proto3"; package shop.v1; message Order { ${fields} }`;
  writeFileSync(join(cluster.folder, "order.proto"), source);
  cluster.cli(["schema", "update", topic, "--proto=order.proto", "--message=shop.v1.Order"]);
}

scenario("a schema shows its versions, mode and counts", async ({ page, open, submit, audit }) => {
  await create("versioned");
  await open("#/topics/versioned");
  await page.getByRole("link", { name: "Schema" }).click();
  await sees(page, "No schema");
  setSchema("versioned");
  setSchema("versioned", `${FIELDS} bool paid = 3;`);
  await sees(page, "bool paid = 3;");
  await shows(page, "Version", ["Version 2", "Version 1"]);
  await assert.rejects(produce("versioned", 0, ["x"]), { reason: "INVALID_RECORD" });
  await press(page, "Validation");
  const command = await submit({ Mode: "count" });
  await produce("versioned", 0, ["x", "x"]);
  cluster.shell(command);
  await page.getByRole("link", { name: "Version 1" }).click();
  await sees(page, "shop.v1.Order, version 1");
  await figure(page, "Validation", "count");
  await figure(page, "Refused", "1");
  await figure(page, "Invalid, but stored", "2");
  await sees(page, "The last invalid record");
  assert.equal(await page.getByText("bool paid").count(), 0);
  await audit();
});

scenario("typed records are produced from a template and shown as JSON", async (tab) => {
  const { page, open, submit, audit } = tab;
  await create("filled");
  await produce("filled", 0, ["older"]);
  setSchema("filled");
  await open("#/records/filled?from=oldest");
  await press(page, "Produce");
  const value = page.locator("dialog").getByLabel("Value", { exact: true });
  assert.deepEqual(JSON.parse(await value.inputValue()), { note: "", total: "0" });
  await audit();
  await assert.rejects(submit({ Value: '{"total":"many"}' }), /total.*int64/);
  const message = { note: HOSTILE, total: "9007199254740993" };
  cluster.shell(await submit({ Value: JSON.stringify(message, null, 2) }));
  for (const values of [{ Headers: "a=b" }, { Encoding: "hex", Value: "10 07" }]) {
    await press(page, "Produce");
    cluster.shell(await submit(values));
  }
  await press(page, "Refresh");
  const json = JSON.stringify(message);
  await shows(page, "Value", ["raw older", json, json, "{}", "{}", order(7), order(7)]);
  await press(page, "0");
  await sees(page, "This value does not fit the schema");
  await audit();
  await open("#/records/filled?partition=0&offset=5");
  await copies(page, "Copy value", order(7));
  await press(page, "Hex");
  assert.deepEqual([...(await downloaded(page, "Download"))], [16, 7]);
  await open("#/records/filled?q=740993");
  await shows(page, "Offset", [2, 1]);
  const input = await downloaded(page, "Download these rows");
  cluster.cli(["produce", "filled", "-i", "json"], { input });
  await press(page, "Refresh");
  await shows(page, "Offset", [8, 7, 2, 1]);
});

scenario("a filter runs in the broker, and its errors have a place", async (tab) => {
  const { page, open, calls, audit } = tab;
  await create("sifted");
  setSchema("sifted");
  send("sifted", range(0, 3000));
  await open("#/records/sifted?from=oldest");
  await enter(page, "Filter", 'value.note != "🌊" && valeu.total > 1');
  assert.equal(await page.locator("[role=alert] mark").textContent(), "valeu");
  await audit();
  await enter(page, "Filter", "value.total % 1000 == 7");
  await shows(page, "Value", [7, 1007, 2007].map(order));
  await sees(page, "searched 3,000 of 3,000");
  const printed = cluster.shell(await page.locator(".command pre").textContent());
  assert.deepEqual(printed.trim().split("\n"), await column(page, "Value"));
  await audit();
  await press(page, "Live");
  await sees(page, "0 searched");
  send("sifted", range(3000, 3020));
  await shows(page, "Value", [order(3007)]);
  send("sifted", [1]);
  await sees(page, "21 searched");
  await press(page, "Oldest");
  await enter(page, "Filter", "1 / (value.total - 5) > 9");
  await page.getByRole("link", { name: "Open this record" }).click();
  await sees(page, "Partition 0, offset 5");

  await create("loose");
  await produce("loose", 0, ['{"n":1}', '{"n":2}']);
  await open("#/topics/loose");
  calls.length = 0;
  await open("#/records/loose?filter=value.n>1");
  await shows(page, "Offset", [1]);
  assert(!calls.some((it) => it.startsWith("SchemaService")), calls.join());
});

scenario("a search goes on past a failure of its filter, and names it", async (tab) => {
  const { page, open, audit } = tab;
  await create("mixed", 2);
  const [match, older] = ['{"n":2}', range(0, 200).map(() => "text")];
  await produce("mixed", 0, [match, "text", match]);
  await produce("mixed", 1, [...older, match, '{"n":1}', match]);
  await open("#/records/mixed?filter=value.n>1&partition=0&from=oldest");
  await shows(page, "Offset", [0, 2]);
  await sees(page, "The filter failed on 1 record");
  await sees(page, "searched 3 of 3");
  await open("#/records/mixed?filter=value.n>1");
  await eventually(async () =>
    assert.deepEqual((await column(page, "Offset")).toSorted(), ["0", "2", "200", "202"]),
  );
  await sees(page, "The filter failed on 3 records");
  await audit();
  await press(page, "Search further");
  await sees(page, "offset 197 in partition 1");
});

scenario("a quota delays decoding, and does not restart the read", async (tab) => {
  const { page, open, calls } = tab;
  await create("slowed");
  setSchema("slowed");
  send("slowed", [1]);
  const details = [{ type: "google.rpc.ErrorInfo", debug: { reason: "QUOTA_EXCEEDED" } }];
  const refusal = { status: 429, json: { code: "resource_exhausted", details } };
  await page.route("**/DecodeValues", (route) => route.fulfill(refusal), { times: 1 });
  await open("#/records/slowed");
  await shows(page, "Value", [order(1)]);
  assert.equal(calls.filter((it) => it === "ConsumeService/Consume").length, 1);
});

scenario("a consumer group shows its filter, and its dead letters as JSON", async (tab) => {
  const { page, open, audit } = tab;
  const [group, filter] = ["picky", "100 / (value.total - 5) > 0"];
  await create("picked");
  setSchema("picked");
  send("picked", [1, 2, 5, 6]);
  const receive = { group, filter, topics: { names: ["picked"] }, start: { offset: "0" } };
  await eventually(async () => {
    await cluster.call("GroupService/Receive", receive);
    assert((await cluster.call("GroupService/ListDeadLetters", { group })).deadLetters);
  });
  await open("#/groups/picky");
  await figure(page, "Filter", filter);
  await figure(page, "Did not match the filter", "2");
  await audit();
  await open("#/dead-letters/picky?offset=0");
  await sees(page, "The filter failed on it");
  await copies(page, "Copy value", order(5));
  await audit();
  await open("#/records/picky.dlq");
  await shows(page, "Value", [order(5)]);
});
