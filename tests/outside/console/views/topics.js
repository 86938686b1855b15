import assert from "node:assert/strict";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import { column, create, press, produce, range, sees, shows } from "../harness/records.js";

const describe = async (name) => (await cluster.call("TopicService/GetTopic", { name })).topic;
async function settings(name) {
  const { partitionCount, replicationFactor, config } = await describe(name);
  return { partitionCount, replicationFactor, ...config };
}

scenario(
  "topics are paged, and only the visible ones are measured",
  async ({ page, open, audit }) => {
    const names = range(10, 62).map((it) => `paged.${it}`);
    await Promise.all(names.map((it) => create(it, 1, { replicationFactor: 1 })));
    const asked = [];
    page.on(
      "request",
      (it) => it.url().endsWith("GetTopicStats") && asked.push(it.postDataJSON().topics),
    );
    await open("#/topics?prefix=paged.");
    await shows(page, "Name", names.slice(0, 50));
    await press(page, "Next");
    await shows(page, "Name", names.slice(50));
    await eventually(() => assert.deepEqual(asked.at(-1), names.slice(50)));
    assert(asked.every((it) => it.length <= 50));

    await page.getByLabel("Name contains").fill("GED.10");
    await shows(page, "Records", [0]);
    assert.match(page.url(), /q=GED.10$/);
    await page.getByRole("link", { name: "paged.10" }).evaluate((link) => {
      link.focus();
      getSelection().selectAllChildren(link);
    });
    await eventually(async () => {
      await produce("paged.10", 0, range(0, 10));
      assert.match((await column(page, "Records in"))[0], /[1-9].*\/s$/);
    });
    const kept = await page.evaluate(() => [
      document.activeElement.textContent,
      String(getSelection()),
    ]);
    assert.deepEqual(kept, ["paged.10", "paged.10"]);
    await shows(page, "Retention", ["7 d"]);
    await audit();
    await Promise.all(names.map((name) => cluster.call("TopicService/DeleteTopic", { name })));
  },
);

scenario(
  "a topic is created, altered and deleted, as by the shown commands",
  async ({ page, open, submit }) => {
    // The command line would take this name for a flag.
    const name = "-made";
    await open("#/topics?create=1");
    await assert.rejects(submit({ Name: HOSTILE }), /INVALID_TOPIC_NAME/);
    const creation = await submit({
      Name: name,
      Partitions: 2,
      Retention: "36 h",
      "Size per partition": "1.5 GiB",
    });
    await shows(page, "Partition", [0, 1]);
    const created = await settings(name);
    assert.deepEqual([created.retentionMs, created.retentionBytes], ["129600000", "1610612736"]);

    await press(page, "Alter");
    await sees(page, "Change a setting first.");
    const meanwhile = { name, config: { recordBytesMax: 5000 } };
    await cluster.call("TopicService/UpdateTopic", meanwhile);
    await assert.rejects(
      submit({ Partitions: 3, Retention: "1h", "Size per partition": "" }),
      /Type the name/,
    );
    const change = await submit({ [`Type ${name} to confirm`]: name });
    const altered = {
      ...created,
      partitionCount: 3,
      retentionMs: "3600000",
      retentionBytes: "-1",
      recordBytesMax: 5000,
    };
    assert.deepEqual(await settings(name), altered);
    await shows(page, "Partition", [0, 1, 2]);

    await press(page, "Delete");
    const deletion = await submit({}, { confirm: name });
    await page.waitForURL(/#\/topics$/);
    await assert.rejects(describe(name), /UNKNOWN_TOPIC/);

    cluster.shell(creation);
    assert.deepEqual(await settings(name), created);
    await cluster.call("TopicService/UpdateTopic", meanwhile);
    cluster.shell(change);
    assert.deepEqual(await settings(name), altered);

    // A dialog that is open must not delete a later topic of the same name.
    await page.evaluate(`location.hash = "#/topics/${name}"`);
    await press(page, "Delete");
    cluster.shell(`${deletion}; ${creation}`);
    await assert.rejects(submit({}, { confirm: name }), /TOPIC_REPLACED/);
    cluster.shell(deletion);
  },
);

scenario(
  "a trim deletes the records of its preview, and no later ones",
  async ({ page, open, submit, audit }) => {
    await create("trimmed", 2);
    cluster.cli(["consume", "trimmed", "--group", "trim-readers"]);
    const timestampMs = (day) => String(Date.UTC(2020, 0, 1 + 10 * day));
    await produce(
      "trimmed",
      0,
      range(0, 10).map((it) => ({ value: "x", timestampMs: timestampMs(it) })),
    );
    await open("#/topics/trimmed");
    await page.getByRole("link", { name: "trim-readers" }).waitFor();
    await shows(page, "End offset", [10, 0]);
    await sees(page, "kelda-2 in sync");
    assert.match((await column(page, "Leader")).join(), /^kelda-\d,kelda-\d$/);
    await audit();

    await press(page, "Trim");
    const byTime = await submit({ "Local time": "2020-01-15T00:00" }, { confirm: "trimmed" });
    await shows(page, "Start offset", [2, 0]);
    cluster.shell(byTime);

    await press(page, "Trim");
    await page.getByLabel("Records to delete").selectOption("offset");
    await page.getByLabel("Offset", { exact: true }).fill("4");
    await sees(page, "Partition 1 ends at offset 0");
    await page.getByLabel("Partition", { exact: true }).fill("0");
    await sees(page, "Deletes 2 of 8 records in 1 partition.");
    cluster.shell(await page.locator(".command pre").textContent());
    await page.getByLabel("Records to delete").selectOption("latest");
    await sees(page, "Deletes 6 of 6 records");
    await sees(page, "trim-readers loses 6 unprocessed records");
    await produce("trimmed", 0, ["later"]);
    await submit({}, { confirm: "trimmed" });
    assert.equal(cluster.cli(["consume", "trimmed"]), "later\n");
    await press(page, "Delete");
    await sees(page, "trim-readers loses 1 unprocessed record");
  },
);

scenario("a tiered topic shows both tiers", async ({ page, open, submit, audit }) => {
  const name = "archived";
  await open("#/topics?create=1");
  const creation = await submit({ Name: name, Tiered: true, "Local retention": "1s" });
  assert.match(creation, /--tiered/);
  const { tiered, localRetentionMs } = await settings(name);
  assert.deepEqual([tiered, localRetentionMs], [true, "1000"]);
  await produce(name, 0, range(0, 10));
  const uploaded = page.locator("dt:text-is('Uploaded') + dd");
  await eventually(async () => assert.match(await uploaded.textContent(), /^[1-9]/));
  await audit();

  await press(page, "Alter");
  await submit({ Tiered: false });
  await sees(page, "Uploads are off");
  await cluster.call("TopicService/DeleteTopic", { name });
});
