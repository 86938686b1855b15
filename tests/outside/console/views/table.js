import assert from "node:assert/strict";
import { cluster, HOSTILE, scenario } from "../harness/index.js";
import { base64, create, press, produce, range, sees, shows } from "../harness/records.js";

const get = async (topic, key) =>
  (await cluster.call("TableService/GetKey", { topic, key: base64(key) })).entry;
const configOf = async (name) =>
  (await cluster.call("TopicService/GetTopic", { name })).topic.config;

scenario("a key changes only at its shown revision", async ({ page, open, submit, audit }) => {
  const [topic, key] = ["people", "-a/<b>"];
  await open("#/topics?create=1");
  const creation = await submit({
    Name: topic,
    Compact: true,
    "Key index": true,
    "Keep tombstones": "2h",
  });
  cluster.shell(creation.replace(topic, "people-too"));
  assert.deepEqual(await configOf("people-too"), await configOf(topic));
  assert.equal((await configOf(topic)).tombstoneRetentionMs, "7200000");
  await page.getByRole("link", { name: "Table", exact: true }).click();
  await press(page, "Add key");
  const addition = await submit({ Key: key, Value: HOSTILE, "Time to live": "1h" });
  await sees(page, HOSTILE);
  await audit();

  await press(page, key);
  await sees(page, "Expires");
  await press(page, "Edit");
  const theirs = {
    key,
    value: "a\r\nb",
    headers: [{ key: "by", value: base64("bo") }],
    ttlMs: "3600000",
  };
  await produce(topic, 0, [theirs]);
  await assert.rejects(submit({ Value: "mine" }), /REVISION_MISMATCH/);
  await press(page, "Cancel");
  await sees(page, "1 in partition 0");
  await press(page, "Edit");
  await submit();
  const { revision, value, headers, expireTimeMs } = await get(topic, key);
  assert.deepEqual([revision, value, headers], ["2", base64(theirs.value), theirs.headers]);
  assert(expireTimeMs);

  await press(page, key);
  await press(page, "Delete");
  const deletion = await submit();
  await sees(page, "No keys");
  cluster.shell(addition);
  assert.throws(() => cluster.shell(deletion), /revision 4/);
  assert.equal((await get(topic, key)).value, base64(HOSTILE));
});

scenario(
  "typed keys are paged, edited as JSON, and have a history",
  async ({ page, open, submit }) => {
    const input = 'syntax = "proto3"; message Cart { int32 items = 1; }';
    cluster.cli(["topic", "create", "carts", "--key-index", "--proto=-", "--message=Cart"], {
      input,
    });
    const keys = range(10, 62).map((it) => `c${it}`);
    await produce(
      "carts",
      0,
      keys.map((key) => ({ key, value: [8, 1] })),
    );
    await open("#/topics/carts/table");
    await press(page, "Next");
    await shows(page, "Key", keys.slice(50));
    await page.getByLabel("Key or prefix").fill("c12");
    await shows(page, "Value", ['{"items":1}']);
    await press(page, "Get");
    await press(page, "Edit");
    await assert.rejects(submit({ Value: '{"items":"x"}' }), /INVALID_RECORD/);
    await submit({ Value: '{"items":2}' });
    await shows(page, "Value", ['{"items":2}']);

    await open("#/topics/carts/table?prefix=c12", {
      token: cluster.token("cart-reader", "--consume", "carts"),
    });
    await press(page, "c12");
    await press(page, "History");
    await shows(page, "Revision", [52, 2, 52]);
    assert.equal(await page.getByText(/^(Add key|Edit|Delete)$/).count(), 0);
  },
);

scenario(
  "a topic is compacted now, and its holes take few calls",
  async ({ page, open, submit, calls }) => {
    await create("hollow");
    const keys = [...range(0, 3000), ...Array(20_000).fill("hot")];
    for (const start of [0, 8000, 16_000])
      await produce(
        "hollow",
        0,
        keys.slice(start, start + 8000).map((it) => ({ key: `k${it}`, value: "x" })),
      );
    await open("#/topics/hollow");
    await press(page, "Alter");
    await submit({ Compact: true, "Type hollow to confirm": "hollow" });
    await page.getByRole("link", { name: "Table", exact: true }).click();
    await press(page, "Compact now");
    const command = await submit();
    await shows(page, "Records kept", ["3,001"]);
    cluster.shell(command);
    await open("#/records/hollow");
    await shows(page, "Offset", [22_999, ...range(2951, 3000).reverse()]);
    assert(calls.filter((it) => it.endsWith("/Consume")).length < 20);
    assert.equal(await page.getByText("Some records are missing").count(), 0);
    await open("#/records/hollow?partition=0&offset=5000");
    await sees(page, "RECORD_COMPACTED");
    await shows(page, "Offset", [22_999]);
    await open("#/topics?prefix=hollow");
    await shows(page, "Records", ["3,001"]);
  },
);
