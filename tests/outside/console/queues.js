// Consumer groups for scenarios, and readers of what their views show.

import assert from "node:assert/strict";
import { connect } from "node:http2";
import { cluster, eventually } from "./harness/index.js";

const base64 = (text) => Buffer.from(text).toString("base64");

export const createTopic = (name, settings) =>
  cluster.call("TopicService/CreateTopic", { name, ...settings });

export const describe = (group) => cluster.call("GroupService/DescribeGroup", { group });

export const blanks = (length) => Array.from({ length }, () => ({}));

export function produce(topic, records, partition = 0) {
  const encoded = records.map(({ key, value = "{}", ...rest }) => ({
    key: key && base64(key),
    value: base64(value),
    ...rest,
  }));
  return cluster.call("ProduceService/Produce", {
    topic,
    partition,
    recordSet: { records: encoded },
  });
}

/** Commits an offset for each of the first partitions. */
export function commit(group, topic, ...offsets) {
  return cluster.call("GroupService/CommitOffsets", {
    group,
    offsets: offsets.map((offset, partition) => ({ topic, partition, offset })),
  });
}

/** Leases records for an hour, in a queue that has the name of its topic, and may settle them. */
export async function work(group, count, { action, detail, mode, config } = {}) {
  const request = {
    group,
    topics: { names: [group] },
    mode,
    config: { leaseMs: 3_600_000, ...config },
  };
  const records = [];
  await eventually(async () => {
    const { leases = [] } = await cluster.call("GroupService/Receive", {
      ...request,
      recordsMax: count - records.length,
    });
    for (const { topic, partition, leaseId, records: leased } of leases) {
      records.push(...leased);
      const settlements = [
        { topic, partition, leaseId, action: `SETTLE_ACTION_${action}`, detail },
      ];
      if (action) await cluster.call("GroupService/Settle", { group, settlements });
    }
    assert.equal(records.length, count);
  });
  return records;
}

/** The offsets of the dead letters that wait. */
export async function letters(group) {
  const { deadLetters = [] } = await cluster.call("GroupService/ListDeadLetters", { group });
  return deadLetters.map((it) => Number(it.offset ?? 0));
}

/** Joins in mode LOG, and reads nothing. The command line cannot choose its client's name. */
export function join({ group, topic, id, client }) {
  const varint = (n) => (n < 128 ? [n] : [(n & 127) | 128, ...varint(n >> 7)]);
  const bytes = (field, data) => [
    (field << 3) | 2,
    ...varint(Buffer.from(data).length),
    ...Buffer.from(data),
  ];
  const sessionTimeout = [8 << 3, ...varint(3_600_000)];
  const hello = bytes(
    1,
    [
      bytes(1, group),
      bytes(2, bytes(1, topic)),
      bytes(7, id),
      sessionTimeout,
      bytes(12, client),
      bytes(14, client),
    ].flat(),
  );
  const frame = Buffer.from([0, 0, 0, 0, 0, ...hello]);
  frame.writeUInt32BE(hello.length, 1);
  const connection = connect(cluster.nodes[0].url, { ca: cluster.ca });
  const stream = connection.request({
    ":method": "POST",
    ":path": "/kelda.v1.ConsumeService/Subscribe",
    "content-type": "application/grpc",
    authorization: `Bearer ${cluster.adminToken}`,
  });
  stream.resume().write(frame);
  return { leave: () => connection.destroy() };
}

export const buttonOf = (scope, name) => scope.getByRole("button", { name, exact: true });

export const sees = (scope, text) => scope.getByText(text).first().waitFor();

/** Waits until the named columns of a table have these texts, or match these patterns. */
export function shows(page, label, columns) {
  return eventually(async () => {
    const [titles = [], ...rows] = await page
      .locator(`table[aria-label="${label}"] tr`)
      .evaluateAll((all) => all.map((row) => [...row.cells].map((it) => it.textContent.trim())));
    for (const [title, wanted] of Object.entries(columns)) {
      const texts = rows.map((row) => row[titles.indexOf(title)]);
      const expected = wanted.map((it, index) =>
        it.test?.(texts[index]) ? texts[index] : String(it),
      );
      assert.deepEqual({ [title]: texts }, { [title]: expected });
    }
  });
}

/** Waits until terms of description lists have these values. */
export function states(scope, terms) {
  return eventually(async () => {
    for (const [term, value] of Object.entries(terms)) {
      const texts = await scope.locator(`dt:text-is("${term}") + dd`).allTextContents();
      assert.deepEqual([term, ...texts], [term, String(value)]);
    }
  });
}

/** Runs the command of the open form, instead of submitting that. */
export async function runCommand(page) {
  const form = page.locator("dialog form").last();
  const output = cluster.shell(await form.locator(".command pre").textContent());
  await buttonOf(form, "Cancel").click();
  return output;
}
