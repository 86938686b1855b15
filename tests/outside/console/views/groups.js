// Consumer groups in all three modes. `setHidden(false)` makes a view refresh at once.

import assert from "node:assert/strict";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import {
  blanks,
  buttonOf,
  commit,
  createTopic,
  describe,
  join,
  produce,
  sees,
  shows,
  states,
  work,
} from "../queues.js";

const offsets = async (group) =>
  (await describe(group)).partitions.map((it) => Number(it.position.offset ?? 0));

scenario(
  "the list of consumer groups asks about visible rows only",
  async ({ page, open, audit, calls, setHidden }) => {
    const names = Array.from({ length: 60 }, (_, index) => `many-${100 + index}`);
    await createTopic("many");
    await produce("many", blanks(59));
    await commit(names[0], "many", 0);
    await Promise.all(names.map((name, index) => commit(name, "many", 59 - index)));
    const asked = [];
    page.on(
      "request",
      (it) => it.url().endsWith("GetGroupStats") && asked.push(it.postDataJSON().groups),
    );
    await open("#/groups?prefix=many-");
    const first = names.slice(0, 50);
    await shows(page, "Consumer groups", { Name: first, Lag: [...first.keys()] });
    for (const groups of asked) assert.deepEqual(groups, first);
    await buttonOf(page, "Next").click();
    await shows(page, "Consumer groups", { Name: names.slice(50) });
    await audit();

    await buttonOf(page, "Most lag").click();
    const worst = names.toReversed().slice(0, 50);
    await shows(page, "Consumer groups", { Name: worst });
    await setHidden(false);
    await eventually(() => assert.deepEqual(asked.at(-1), worst));
    await page.getByLabel("Name contains").fill("ny-10");
    await shows(page, "Consumer groups", { Lag: [9, 8, 7, 6, 5, 4, 3, 2, 1] });
    assert.match(page.url(), /order=lag&q=ny-10$/);
    assert(!calls.includes("GroupService/DescribeGroup"));
    await page.getByRole("link", { name: "many-107" }).click();
    await states(page, { Lag: 7 });
  },
);

scenario(
  "members and owners are text, and a refresh keeps focus and selection",
  async ({ page, open, submit, setHidden }) => {
    await createTopic("owned", { partitionCount: 2 });
    await produce("owned", blanks(5));
    await commit("owned", "owned", 2, 0);
    const member = join({
      group: "owned",
      topic: "owned",
      id: "pod-1",
      client: `${HOSTILE}\u202e`,
    });
    try {
      await eventually(async () => assert((await describe("owned")).members));
      await open("#/groups/owned");
      const text = `${HOSTILE}‹U+202E›`;
      await shows(page, "Members", {
        Member: ["pod-1 static"],
        Client: [text],
        Rack: [text],
        Partitions: [2],
        Node: ["kelda-1"],
      });
      await shows(page, "Partitions", {
        Owner: ["pod-1", "pod-1"],
        Committed: [2, 0],
        Lag: [3, 0],
      });
      assert.equal(await buttonOf(page, "Pause").count(), 0);

      await page.getByText(HOSTILE).first().selectText();
      await buttonOf(page, "Reset").focus();
      await produce("owned", blanks(4), 1);
      await setHidden(false);
      await states(page, { Lag: 7 });
      await sees(page.locator(".chart-legend"), "Records 7");
      assert.equal(await page.evaluate("String(getSelection())"), text);
      await page.keyboard.press("Enter");
      await sees(page, "This consumer group is in use");
      await assert.rejects(submit({}, { confirm: "owned" }), /GROUP_ACTIVE/);
      assert.deepEqual(await offsets("owned"), [2, 0]);
      assert.match(await submit({ "End sessions and leases": true }), /--to earliest --force/);
      await shows(page, "Partitions", { Owner: ["none", "none"], Committed: [0, 0] });
    } finally {
      member.leave();
    }
  },
);

scenario(
  "a reset does what its preview showed, and so do its commands",
  async ({ page, open, audit, submit }) => {
    // The command line would take this name for a flag.
    const group = "-rewind";
    await createTopic("rewind", { partitionCount: 2 });
    const times = [2020, 2021, 2022].map((year) => ({ timestampMs: Date.UTC(year) }));
    await produce("rewind", [...times, {}, {}]);
    await produce("rewind", blanks(2), 1);
    await commit(group, "rewind", 1, 1);
    await open(`#/groups/${group}`);
    await buttonOf(page, "Reset").click();
    await sees(page, "Reads 2 records again");
    await page.getByLabel("Move to").selectOption("latest");
    await sees(page, "Drops 5 unprocessed records");
    await shows(page, "Preview", { From: [1, 1], To: [5, 2], Dropped: [4, 1] });
    await audit();
    assert.deepEqual(await offsets(group), [1, 1]);
    await produce("rewind", blanks(3));
    await submit({}, { confirm: group });
    assert.deepEqual(await offsets(group), [5, 2]);
    await states(page, { Lag: 3, "Dropped by a reset": 5 });

    for (const [values, expected] of [
      [{ "Move to": "ago", "How long ago": "1h 30m" }, [3, 0]],
      [{ "Move to": "time", "Local time": "2020-06-01T12:00" }, [1, 0]],
      [{ "Move to": "offset", Offset: 1, Topic: "rewind", Partition: 1 }, [5, 1]],
    ]) {
      await buttonOf(page, "Reset").click();
      const command = await submit(values, { confirm: group });
      assert.deepEqual(await offsets(group), expected);
      await commit(group, "rewind", 5, 2);
      cluster.shell(command);
      assert.deepEqual(await offsets(group), expected, command);
      await commit(group, "rewind", 5, 2);
    }

    await buttonOf(page, "Reset").click();
    await page.getByLabel("to confirm").fill(group);
    await page.getByLabel("Move to").selectOption("offset");
    await page.getByLabel("Offset", { exact: true }).fill("9,007,199,254,740,993");
    await sees(page.getByRole("alert"), "9007199254740993");
    assert(await page.locator("dialog [type=submit]").isDisabled());
  },
);

scenario(
  "a queue says why each record waits, and looking leases none",
  async ({ page, open, audit }) => {
    await createTopic("keyed");
    const tomorrow = { deliverAtMs: Date.now() + 864e5 };
    await produce(
      "keyed",
      [..."abbbc"].map((key) => ({ key })).concat(tomorrow, tomorrow, tomorrow),
    );
    const config = { retryDelayMs: 7_200_000, retryDelayMsMax: 7_200_000 };
    await work("keyed", 1, { mode: "GROUP_MODE_QUEUE_BY_KEY", config, action: "NACK" });
    await work("keyed", 1);
    await open("#/groups/keyed");
    await states(page, { Leased: 1, Delayed: 1, Scheduled: 3, Blocked: 2 });
    await shows(page, "Partitions", { Leased: [1], Scheduled: [3], Blocked: [2] });
    await shows(page, "Records", {
      State: "delayed leased blocked blocked ready scheduled scheduled scheduled".split(" "),
    });
    await audit();
    await page.getByLabel("State").selectOption("delayed");
    await shows(page, "Records", {
      Record: ["keyed/0 @ 0"],
      Why: [/due in 2 h.*nacked/],
      Attempts: [1],
    });

    await buttonOf(page, "Look up").click();
    await page.keyboard.type("2\n");
    const dialog = page.getByRole("dialog");
    await states(dialog, { State: "blocked", Why: "Waits for an earlier record of its key" });
    assert.match(cluster.shell(await dialog.locator("pre").textContent()), /blocked/);
    const [ready] = await work("keyed", 1);
    assert.deepEqual([ready.offset, ready.deliveryCount], ["4", 1]);
  },
);

scenario(
  "a queue is paused, resumed and reset, and names its lost records",
  async ({ page, open, submit }) => {
    await createTopic("halted");
    await produce("halted", blanks(6));
    await work("halted", 1, { action: "ACK" });
    cluster.cli(["topic", "trim", "halted", "--before", "4"]);
    const isPaused = async () => Boolean((await describe("halted")).group.paused);
    await open("#/groups/halted");
    await sees(page, "3 records were lost");
    await page.getByRole("link", { name: "Show the offsets" }).click();
    await shows(page, "Records", { Record: ["halted/0 @ 1–3"], Why: [/retention or a trim/] });

    await buttonOf(page, "Pause").click();
    const pause = await submit();
    assert(await isPaused());
    await sees(page, "Records are held back: paused");
    await buttonOf(page, "Resume").click();
    const resume = await submit();
    assert(!(await isPaused()));
    cluster.shell(pause);
    assert(await isPaused());
    cluster.shell(resume);

    await buttonOf(page, "Reset").click();
    await page.getByLabel("Move to").selectOption("latest");
    await sees(page, "Drops 2 unprocessed records");
    await produce("halted", blanks(1));
    await submit({}, { confirm: "halted" });
    assert.equal((await work("halted", 1))[0].offset, "6");
  },
);

scenario(
  "missing rights leave a part of a consumer group, and the next step",
  async ({ page, open }) => {
    await createTopic("fenced");
    await produce("fenced", blanks(1));
    await work("fenced", 1, { action: "ACK" });
    await open("#/groups/fenced", { token: cluster.token("fenced", "--group", "fenced") });
    // The count of acks would tell of a topic that this token may not describe.
    await states(page, { Acked: "hidden", Lag: "≥ 0", Leased: "≥ 0" });
    await sees(page, "you need a grant to describe them");
    for (const name of ["Pause", "Reset"]) assert(await buttonOf(page, name).isDisabled());
    await page.locator("main").getByRole("link", { name: "Dead letters" }).click();
    await sees(page.getByRole("alert"), "--consume fenced.dlq");
    await page.evaluate("location.hash = '#/cluster'");
    await sees(page, "ask an administrator for describe on the cluster");
    assert(await buttonOf(page.getByRole("row", { name: "kelda-1" }), "Drain").isDisabled());
    assert(await buttonOf(page, "Rebalance").isDisabled());
    await sees(page, "No topics");
    assert.equal(await page.getByRole("alert").count(), 0);
  },
);
