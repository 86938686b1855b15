import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import {
  base64,
  column,
  copies,
  create,
  downloaded,
  enter,
  loneNode,
  press,
  produce,
  range,
  sees,
  shows,
} from "../harness/records.js";

const consumed = (topic) =>
  cluster
    .cli(["consume", topic, "-o", "json"])
    .trim()
    .split("\n")
    .map((it) => JSON.parse(it));

scenario(
  "records of many partitions are paged, sought and searched in few calls",
  async ({ page, open, calls, audit }) => {
    const at = (index) => Date.UTC(2026, 0, 1, 0, index);
    const record = (index) => ({
      key: `k${index}`,
      value: String(index),
      timestampMs: String(at(index)),
      headers: [{ key: "trace", value: base64(`Ä${index}.`) }],
    });
    // The newest 100 are all in partition 0.
    const partitionOf = (index) => (index < 200 ? index % 20 : 0);
    await create("browsed", 20, { replicationFactor: 1 });
    await Promise.all(
      range(0, 20).map((it) =>
        produce(
          "browsed",
          it,
          range(0, 300)
            .filter((index) => partitionOf(index) === it)
            .map(record),
        ),
      ),
    );
    await open("#/records?prefix=browsed");
    await page.getByRole("link", { name: "browsed" }).click();
    await shows(page, "Value", range(250, 300).reverse());
    assert(calls.filter((it) => it.startsWith("ConsumeService")).length < 5, calls.join());
    for (const [button, from] of [
      ["Next", 200],
      ["Next", 150],
      ["Previous", 200],
    ]) {
      await press(page, button);
      await shows(page, "Value", range(from, from + 50).reverse());
    }
    await press(page, "Oldest");
    await shows(page, "Value", range(0, 50));
    for (const [scope, text, values] of [
      ["", "K29", [29, ...range(290, 300)]],
      ["exact-key", "k29", [29]],
      ["header", "trace=ä7.", [7]],
    ]) {
      await page.getByLabel("Search in").selectOption(scope);
      await enter(page, "Search", text);
      await shows(page, "Value", values);
    }
    await page.reload();
    await sees(page, "1 match · searched 300 of 300 records");
    await enter(page, "Search", "");

    const printed = async () => cluster.shell(await page.locator(".code pre").textContent());
    await press(page, "Time");
    await enter(
      page,
      "From time",
      new Date(at(298)).toLocaleString("sv").slice(0, 16).replace(" ", "T"),
    );
    await shows(page, "Value", [298, 299]);
    assert.equal(await printed(), "298\n299\n");
    await press(page, "Offset");
    await enter(page, "From offset", "-1");
    await sees(page, "Give the offset as a whole number");
    await enter(page, "From offset", "8");
    await enter(page, "Partition", "20");
    await sees(page, "UNKNOWN_PARTITION");
    await enter(page, "Partition", "3");
    await shows(page, "Value", [163, 183]);
    assert.equal(await printed(), "163\n183\n");
    await audit();
    cluster.cli(["topic", "delete", "browsed"]);
  },
);

scenario(
  "a hostile record stays text, and is copied and downloaded exactly",
  async ({ page, open, audit }) => {
    const json = `{"id":9223372036854775807,"html":${JSON.stringify(HOSTILE)}}`;
    const deep = "[".repeat(524_000) + "]".repeat(524_000);
    await create("hostile");
    await produce("hostile", 0, [
      {
        key: `\u202e${HOSTILE}`,
        value: json,
        timestampMs: "9007199254740993",
        headers: [{ key: HOSTILE, value: base64(HOSTILE) }],
      },
      { value: Buffer.from("089601", "hex") },
      { key: "", value: deep },
      { key: "gone" },
    ]);
    await open("#/records/hostile?partition=0&offset=0");
    const value = page.getByRole("group", { name: "Value" });
    assert.match(await value.textContent(), /"id": 9223372036854775807,/);
    await sees(page.getByRole("dialog"), `‹U+202E›${HOSTILE}`);
    await sees(page, `${HOSTILE}: ${HOSTILE}`);
    await audit();
    await copies(page, "Copy value", json);
    await copies(page, "Copy link", page.url());
    await copies(
      page,
      "Copy record",
      cluster.shell(await page.locator("dialog .code pre").textContent()).trim(),
    );
    await press(page, "Text");
    assert.equal(await value.textContent(), json);
    await press(page, "Close");

    await page.getByTitle("Open offset 1 ").press("Enter");
    assert.equal(await value.textContent(), "1: 150\n");
    await press(page, "Hex");
    assert.match(await value.textContent(), /^000000 {2}08 96 01 /);
    await press(page, "JSON");
    await sees(page, "This value is not valid JSON.");
    await press(page, "Close");

    await press(page, "2");
    const { length } = await value.textContent();
    assert(length < 20_000);
    await press(page, "Show more");
    assert((await value.textContent()).length > length);
    assert(String(await downloaded(page, "Download")) === deep);
    await press(page, "Close");

    await press(page, "Newest");
    await shows(page, "Offset", [3, 2, 1, 0]);
    assert.deepEqual((await column(page, "Key")).slice(0, 3), ["gone", "empty", "none"]);
    assert(
      String(await downloaded(page, "Download these rows")) ===
        cluster.cli(["consume", "hostile", "-o", "json"]),
    );
  },
);

scenario(
  "a produce that is repeated after a lost answer stores one record",
  async ({ page, open, submit }) => {
    await create("typed", 2);
    await open("#/records/typed");
    await page.route("**/Produce", (route) => route.fetch().then(() => route.abort()), {
      times: 1,
    });
    await press(page, "Produce");
    await assert.rejects(
      submit({ Key: "-k", Value: `$HOME \\n ${HOSTILE}`, Partition: 1, "Delay for queues": "1h" }),
      /does not answer/,
    );
    const command = await submit();
    await sees(page, "Stored at offset 0 of partition 1");
    await shows(page, "Key", ["-k"]);
    cluster.shell(command);
    await press(page, "Produce");
    cluster.shell(
      await submit({ Encoding: "hex", Value: "00 ff", Headers: "a=1\na=2", Partition: 1 }),
    );

    const stored = consumed("typed").map((it) => [
      it.key,
      it.value ?? it.value_base64,
      it.headers?.length,
      it.deliver_at_ms > Date.now(),
    ]);
    const [text, bytes] = [
      ["-k", `$HOME \\n ${HOSTILE}`, undefined, true],
      [null, "AP8=", 2, false],
    ];
    assert.deepEqual(stored, [text, text, bytes, bytes]);
  },
);

scenario(
  "a tail resumes where it paused, and counts each record of a flood",
  async ({ page, open, setHidden }) => {
    await create("tailed");
    await produce("tailed", 0, ["old"]);
    await open("#/records/tailed?from=live");
    await shows(page, "Value", ["old"]);
    await page.getByTitle("Open offset 0 ").focus();
    await sees(page, "paused");
    await produce("tailed", 0, ["trimmed", "kept"]);
    cluster.cli(["topic", "trim", "tailed", "--before", "2"]);
    await press(page, "Resume");
    await shows(page, "Value", ["kept", "old"]);
    await sees(page, "offsets 1 to 1 were deleted");

    await setHidden(true);
    await produce("tailed", 0, ["unseen"]);
    await setHidden(false);
    await shows(page, "Value", ["unseen", "kept", "old"]);
    cluster.cli(["topic", "alter", "tailed", "--partitions", "2"]);
    cluster.cli(["produce", "tailed", "--partition", "1"], { input: range(0, 50_000).join("\n") });
    await shows(page, "Value", range(49_900, 50_000).reverse());
    const [read, skipped] = (await page.getByText("skipped to keep up").locator("..").textContent())
      .replaceAll(",", "")
      .match(/\d+/g)
      .map(Number);
    assert.equal(read + skipped, 50_002);

    await enter(page, "Search", "needle");
    await sees(page, "Waiting for records");
    await produce("tailed", 0, ["hay", "a needle", "hay"]);
    await shows(page, "Value", ["a needle"]);

    // The search hangs in its second round until it is stopped.
    let rounds = 0;
    await page.route("**/Consume", (route) => ++rounds === 2 || route.continue());
    await press(page, "Newest");
    await eventually(() => assert.equal(rounds, 2));
    await press(page, "Stop");
    await shows(page, "Value", ["a needle"]);
    await press(page, "Search further");
    await sees(page, "No match");
  },
);

scenario(
  "damaged records are named, and the others are shown, also in the audit log",
  async ({ page, open }) => {
    const mark = "rotten-mark";
    let node = await loneNode("rotting", { secure: true });
    node.cli(["topic", "create", "rotting"]);
    for (const batch of [["before"], Array(201).fill(mark), ["after"]]) {
      await produce("rotting", 0, batch, node);
    }
    assert.throws(() => node.cli(["topic", "delete", mark]));
    await eventually(() => assert.match(node.cli(["audit"]), new RegExp(mark)));
    node.cli(["quota", "set", "node", "requests", "100000"]);
    await eventually(() => assert.match(node.cli(["audit"]), /SetQuota/));
    node.process.kill();
    await once(node.process, "exit");
    const directory = join(cluster.folder, "rotting");
    for (const name of readdirSync(directory).filter((it) => it.startsWith("volume-"))) {
      const bytes = readFileSync(join(directory, name));
      // The catalog may have the name too, but there no line or quotation mark follows it.
      for (const text of [`${mark}\n`, `${mark}\\"`]) {
        for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at)) bytes[at] ^= 1;
      }
      writeFileSync(join(directory, name), bytes);
    }
    node = await loneNode("rotting", { secure: true });

    await open("#/records/rotting", node);
    await shows(page, "Value", ["after", "before"]);
    await sees(page, "offsets 1 to 201 are damaged");
    await press(page, "Time");
    await shows(page, "Value", ["before", "after"]);
    await page.evaluate(`location.hash = "#/access/audit"`);
    await sees(page, "SetQuota");
    await sees(page, "are damaged");
  },
);

scenario(
  "a tail frees its connection, one of six over plain HTTP, and outlasts its node",
  async ({ page, open }) => {
    const node = await loneNode("plain", { secure: false });
    node.cli(["topic", "create", "plain"]);
    await open("#/records/plain", { base: node.base, token: null });
    for (const _ of range(0, 7))
      await Promise.all([page.waitForResponse("**/Consume"), press(page, "Live")]);
    node.cli(["produce", "plain"], "before");
    await shows(page, "Value", ["before"]);
    node.process.kill("SIGKILL");
    await once(node.process, "exit");
    await loneNode("plain", node);
    node.cli(["produce", "plain"], "after");
    await shows(page, "Value", ["after", "before"]);
    await page.getByRole("link", { name: "Access" }).click();
    await sees(page, "Authentication is off");
    await page.getByRole("link", { name: "Quotas" }).click();
    await sees(page, "No quotas");
  },
);
