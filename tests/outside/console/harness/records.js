// Helpers of the scenarios for topics, records and access.

import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { cluster, eventually } from "./index.js";
import { freePort } from "./processes.js";

export const base64 = (data) => Buffer.from(data).toString("base64");
export const range = (from, to) => Array.from({ length: to - from }, (_, index) => from + index);
export const press = (page, name) => page.getByRole("button", { name, exact: true }).click();
export const sees = (page, text) => page.getByText(text).first().waitFor();

export const create = (name, partitionCount = 1, more = {}) =>
  cluster.call("TopicService/CreateTopic", { name, partitionCount, ...more });

/** Keys and values are texts or bytes; anything but a plain object is a value. */
export function produce(topic, partition, given, broker = cluster) {
  const records = given.map((it) => {
    const { key, value, ...rest } = it.constructor === Object ? it : { value: String(it) };
    return { key: key && base64(key), value: value && base64(value), ...rest };
  });
  return broker.call("ProduceService/Produce", { topic, partition, recordSet: { records } });
}

/** The texts in one column of the page's table. */
export function column(page, title) {
  return page.evaluate((title) => {
    const index = [...document.querySelectorAll("th")].findIndex((it) => it.textContent === title);
    return [...document.querySelectorAll("tbody tr")].map((row) =>
      row.cells[index]?.textContent.trim(),
    );
  }, title);
}

export const shows = (page, title, texts) =>
  eventually(async () => assert.deepEqual(await column(page, title), texts.map(String)));

export async function enter(page, label, text) {
  const input = page.getByLabel(label, { exact: true });
  await input.fill(text);
  await input.press("Enter");
}

export async function downloaded(page, button) {
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, button)]);
  return buffer(await download.createReadStream());
}

export async function copies(page, button, text) {
  await press(page, button);
  await eventually(async () =>
    assert.equal(await page.evaluate("navigator.clipboard.readText()"), text),
  );
}

/** Starts a node that runs alone, until the scenario ends. */
export async function loneNode(directory, { secure, port }) {
  port ??= await freePort();
  const url = `${secure ? "https" : "http"}://127.0.0.1:${port}`;
  const flags = [
    `--port=${port}`,
    "--cluster-port=0",
    `--data-dir=${directory}`,
    "--free-floor-bytes=64MiB",
  ];
  const process = cluster.spawn(
    ["serve", ...flags, ...(secure ? ["--secrets=secrets"] : [])],
    cluster.bare,
  );
  const cli = (args, input) =>
    cluster.cli([...args, "--server", url], { input, ...(!secure && cluster.bare) });
  await eventually(() => cli(["health"]));
  const call = cluster.call.bind({ ...cluster, nodes: [{ url }] });
  return { process, port, cli, call, base: `${url}/` };
}
