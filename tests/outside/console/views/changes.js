// Consumer groups and schemas are changed, as by the shown commands.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { cluster, HOSTILE, scenario } from "../harness/index.js";
import { create, press, produce, sees, shows } from "../harness/records.js";
import { describe, runCommand, states } from "../queues.js";

const settings = async (name) => (await describe(name)).group;

scenario("a consumer group is created, edited and deleted by its team", async (tab) => {
  const { page, open, submit, audit } = tab;
  // The command line would take this name for a flag.
  const group = "-crew.mail";
  await Promise.all([create("crew.a"), create("crew.b")]);
  await produce("crew.a", 0, ["{}"]);
  const token = cluster.token("crew", "--consume", "crew.*", "--manage-group=-crew.*");
  await open("#/groups", { token });
  await press(page, "Create consumer group");
  const filter = `key != ${JSON.stringify(HOSTILE)}\n  && true`;
  const given = { Name: group, Topics: "crew.a, crew.b", Mode: "queue", "Most attempts": 7 };
  await assert.rejects(submit({ ...given, Filter: "valeu" }), /INVALID_FILTER/);
  await audit();
  const creation = await submit({ Filter: filter });
  await states(page, {
    Filter: `${filter} declared`,
    Attempts: "at most 7 declared",
    Lease: "30 s",
  });
  const created = await settings(group);
  assert.deepEqual(created.declared.toSorted(), ["attempts_max", "filter"]);

  await press(page, "Edit");
  await sees(page, "Change a setting first.");
  await audit();
  const edit = { Lease: "30000ms", "First retry delay": "2s", "Undeclare most attempts": true };
  const change = await submit(edit);
  await states(page, {
    Attempts: "at most 7",
    "Retry delay": "2 s, doubling up to 5 min partly declared",
  });
  const edited = await settings(group);
  assert.deepEqual(edited.declared.toSorted(), ["filter", "retry_delay_ms"]);

  await press(page, "Edit");
  await page.getByLabel("Topics", { exact: true }).fill("crew.a");
  await sees(page, "It stops reading crew.b");
  assert(await page.locator("dialog [type=submit]").isDisabled());
  await page.getByLabel("Forget its position").check();
  const narrowing = await submit();
  assert.deepEqual((await settings(group)).topics, { names: ["crew.a"] });

  await press(page, "Delete");
  await sees(page, "It has not processed 1 record");
  const deletion = await submit({}, { confirm: group });
  await page.waitForURL(/#\/groups$/);
  await assert.rejects(describe(group), /UNKNOWN_GROUP/);

  cluster.shell(creation);
  assert.deepEqual(await settings(group), created);
  cluster.shell(change);
  assert.deepEqual(await settings(group), edited);
  cluster.shell(narrowing);
  assert.deepEqual((await settings(group)).topics, { names: ["crew.a"] });

  await open(`#/groups/${group}`, { token: cluster.token("crew-blind", "--manage-group=-crew.*") });
  await press(page, "Edit");
  await submit({ Lease: "1m" });
  const { topics, config, filter: kept } = await settings(group);
  assert.deepEqual([topics.names, config.leaseMs, kept], [["crew.a"], 60_000, filter]);
  cluster.shell(deletion);
});

/** Compiles a descriptor set, and leaves it where the shown command finds it. */
async function compile(name, fields) {
  const source = `syntax = "proto3"; package up; message Note { map<string, string> tags = 1; } message Order { Note note = 9; ${fields} }`;
  writeFileSync(join(cluster.folder, "up.proto"), source);
  const topic = `compiled.${name}`;
  cluster.cli(["topic", "create", topic, "--proto=up.proto", "--message=up.Order"]);
  const { version } = await cluster.call("SchemaService/GetSchema", { topic });
  const bytes = Buffer.from(version.schema.descriptorSet, "base64");
  writeFileSync(join(cluster.folder, name), name.endsWith(".gz") ? gzipSync(bytes) : bytes);
  return join(cluster.folder, name);
}

scenario("a schema is uploaded, stalls only with consent, and is reverted", async (tab) => {
  const { page, open, submit, audit } = tab;
  const topic = "uploaded";
  const choose = (file) => page.getByLabel("Descriptor set").setInputFiles(file);
  const upload = async (file) => {
    await press(page, "Upload");
    await choose(file);
  };
  const isBlocked = () => page.locator("dialog [type=submit]").isDisabled();
  const addGroup = (group) =>
    cluster.call("GroupService/CreateGroup", {
      group,
      topics: { names: [topic] },
      filter: `value.total > 1 && key != ${JSON.stringify(HOSTILE)}`,
    });
  await create(topic);
  const first = await compile("first.binpb.gz", "int64 total = 1;");
  const broken = await compile("broken.binpb", "string total = 1;");
  const retired = await compile("retired.binpb", 'reserved 1; reserved "total";');
  const token = cluster.token("uploader", "--manage", topic, "--describe-group", "up-*");
  await open(`#/topics/${topic}/schema`, { token });
  await upload(join(cluster.folder, "up.proto"));
  await sees(page, "This file is no descriptor set");
  await audit();
  await choose(first);
  await sees(page, "This adds version 1");
  assert.deepEqual(await page.locator("dialog option").allTextContents(), ["up.Note", "up.Order"]);
  cluster.shell(await submit({ Message: "up.Order" }));
  await sees(page, "up.Order, version 1");

  await upload(broken);
  await sees(page.getByRole("alert"), "up.Order.total");
  assert(await isBlocked());
  await press(page, "Cancel");

  await Promise.all([addGroup("up-large"), addGroup("unseen")]);
  await upload(retired);
  await sees(page, "It stalls 2 consumer groups");
  await sees(page, "readers no longer see its values");
  await sees(page, "up-large");
  assert.equal(await page.getByText("unseen").count(), 0);
  assert(await isBlocked());
  await audit();
  await page.getByLabel("Stall these consumer groups").check();
  await addGroup("up-later");
  await assert.rejects(submit(), /changed meanwhile/);
  await sees(page, "It stalls 3 consumer groups");
  await page.getByLabel("Stall these consumer groups").check();
  const forced = await submit();
  await shows(page, "Version", ["Version 2", "Version 1"]);

  await press(page, "Revert to version 1");
  await sees(page, "This adds version 3");
  await submit();
  await sees(page, "int64 total = 1;");
  cluster.shell(forced);
  await sees(page, "up.Order, version 4");
  await press(page, "Revert to version 3");
  await runCommand(page);
  await sees(page, "up.Order, version 5");
  await sees(page, "int64 total = 1;");
  for (const group of ["up-large", "up-later", "unseen"])
    await cluster.call("GroupService/DeleteGroup", { group });
});
