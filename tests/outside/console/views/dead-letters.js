// Dead letters. `setHidden(false)` makes a view refresh at once.

import assert from "node:assert/strict";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import {
  blanks,
  buttonOf,
  createTopic,
  letters,
  produce,
  runCommand,
  sees,
  shows,
  states,
  work,
} from "../queues.js";

/** Makes dead letters of new records. */
async function fail(group, records, options) {
  await produce(group, records);
  await work(group, records.length, { action: "REJECT", config: { attemptsMax: 1 }, ...options });
  const end = await endOf(group);
  // The answer waits until the dead letter is written.
  await eventually(async () => {
    const record = { group, topic: group, offset: end - 1 };
    assert((await cluster.call("GroupService/DescribeRecord", record)).deadLetter);
  });
}

async function endOf(topic) {
  const { offsets } = await cluster.call("TopicService/ListOffsets", { topic });
  return Number(offsets[0].endOffset ?? 0);
}

scenario(
  "a dead letter is shown as text, and is retried, redriven or purged alone",
  async ({ page, open, audit, submit }) => {
    await createTopic("poison");
    await fail("poison", [{ key: HOSTILE, value: '{"id":9007199254740993}' }], {
      action: "NACK",
      detail: `${HOSTILE}\u202e`,
    });
    await fail("poison", blanks(4));
    await open("#/dead-letters?prefix=poison");
    await shows(page, "Queues", { Queue: ["poison"], "Dead letters": [5] });
    await page.getByRole("link", { name: "poison" }).first().click();
    const detail = `${HOSTILE}‹U+202E›`;
    await shows(page, "Dead letters", {
      Reason: [`nacked ${detail}`, ...Array(4).fill("rejected")],
    });
    await audit();
    await buttonOf(page, "Open dead letter 0").click();
    await page.reload();
    await states(page, { Detail: detail, Key: HOSTILE, Attempts: 1, Source: "poison/0 @ 0" });
    await sees(page, "9007199254740993");
    await audit();
    await buttonOf(page, "Retry").click();
    assert.match(await submit(), /^kelda dlq retry poison 0 /);
    await shows(page, "Dead letters", { Offset: [1, 2, 3, 4] });
    assert.equal((await work("poison", 1))[0].lastCause, "REDELIVERY_CAUSE_REDRIVEN");
    assert.equal(await endOf("poison"), 5);

    await buttonOf(page, "Open dead letter 2").click();
    await buttonOf(page, "Purge").click();
    await submit({}, { confirm: "poison" });
    await shows(page, "Dead letters", { Offset: [1, 3, 4] });
    await buttonOf(page, "Open dead letter 3").click();
    await buttonOf(page, "Purge").click();
    await runCommand(page);
    assert.deepEqual(await letters("poison"), [1, 4]);
    await page.evaluate("location.hash = '#/dead-letters/poison?offset=2'");
    await sees(page, "No dead letter here");
    await page.evaluate("location.hash = '#/dead-letters/poison?offset=4'");
    await buttonOf(page, "Redrive").click();
    assert.match(await submit({ "Send to": "source" }), /^kelda dlq redrive poison 4 /);
    assert.deepEqual([await letters("poison"), await endOf("poison")], [[1], 6]);
  },
);

scenario(
  "a purge and a retry spare dead letters that came later",
  async ({ page, open, submit, setHidden }) => {
    await createTopic("late");
    await fail("late", blanks(52));
    await open("#/dead-letters/late");
    await buttonOf(page, "Next").click();
    await shows(page, "Dead letters", { Offset: [50, 51] });
    await fail("late", blanks(1));
    await setHidden(false);
    await sees(page, "New dead letters have arrived");
    await buttonOf(page, "Purge all").click();
    await sees(page, "Deletes 52 dead letters");
    const purge = await submit({}, { confirm: "late" });
    await sees(page, "52 dead letters purged");
    cluster.shell(purge);
    assert.deepEqual(await letters("late"), [52]);

    await shows(page, "Dead letters", { Offset: [52] });
    await fail("late", blanks(1));
    await setHidden(false);
    await buttonOf(page, "Include them").click();
    await shows(page, "Dead letters", { Offset: [52, 53] });
    await buttonOf(page, "Retry all").click();
    await sees(page, "Retries 2 dead letters");
    await fail("late", blanks(1));
    // At this rate it takes two steps.
    const retry = await submit({ "Records per second": 1 });
    await sees(page, "2 dead letters retried");
    cluster.shell(retry);
    assert.deepEqual(await letters("late"), [54]);
  },
);

scenario(
  "a redrive keeps to its filter and can be stopped; a purge keeps to its topic",
  async ({ page, open, submit }) => {
    const key = `-${HOSTILE}`;
    await Promise.all([createTopic("sieve"), createTopic("sieved")]);
    await fail("sieve", [{ key, value: "nacked" }], { action: "NACK" });
    await fail("sieve", [{ key, value: "rejected" }, ...blanks(90)]);
    await open("#/dead-letters/sieve?reason=rejected");
    await page.getByLabel("Exact key").fill(key);
    await shows(page, "Dead letters", { Offset: [1] });
    assert(await buttonOf(page, "Purge all").isDisabled());
    await buttonOf(page, "Redrive matching").click();
    await assert.rejects(submit({ "Send to": "topic", Topic: "sieve-typo" }), /UNKNOWN_TOPIC/);
    const command = await submit({ Topic: "sieved" });
    assert.equal(cluster.cli(["consume", "sieved"]), "rejected\n");
    cluster.shell(command.replace("--reason rejected", ""));
    assert.equal(cluster.cli(["consume", "sieved"]), "rejected\nnacked\n");

    await page.getByLabel("Exact key").fill("");
    await page.getByLabel("Reason").selectOption("");
    await buttonOf(page, "Redrive all").click();
    await page.getByLabel("Send to").selectOption("topic");
    await page.getByLabel("Topic", { exact: true }).fill("sieved");
    await page.getByLabel("Records per second").fill("1");
    await buttonOf(page, "Redrive").click();
    await page.getByRole("meter", { name: "Progress" }).waitFor();
    await buttonOf(page, "Cancel").click();
    const [count] = (await page.getByText("Stopped:").textContent()).match(/\d+/);
    assert.equal((await letters("sieve")).length, 90 - count);

    await buttonOf(page, "Purge all").click();
    await sees(page, `Deletes ${90 - count} dead letters`);
    await cluster.call("TopicService/DeleteTopic", { name: "sieve.dlq" });
    await fail("sieve", blanks(1));
    await assert.rejects(submit({}, { confirm: "sieve" }), /TOPIC_REPLACED/);
    assert.deepEqual(await letters("sieve"), [0]);
  },
);
