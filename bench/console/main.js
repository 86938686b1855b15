// Measures the console in Chromium: KELDA=BINARY node bench/console/main.js. bench/README.md has the options.

import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { launch, newTab } from "../../tests/outside/console/harness/browser.js";
import { fill, startBroker } from "./broker.js";
import { measureIdle } from "./idle.js";
import { Report } from "./report.js";
import { measureTail } from "./tail.js";
import { measureViews } from "./views.js";

const option = (value) => ({ type: "string", default: value });
const { results, ...settings } = parseArgs({
  options: {
    topics: option("10000"),
    groups: option("1000"),
    // Most periodic checks of a node run once in this time.
    "idle-seconds": option("30"),
    "idle-view": option("/"),
    results: option(fileURLToPath(new URL("../results", import.meta.url))),
  },
}).values;
const [topics, groups, seconds] = ["topics", "groups", "idle-seconds"].map((it) =>
  Number(settings[it]),
);
assert(groups >= 2 && topics >= groups, "--groups must be from 2 to --topics");
assert(seconds > 0, "--idle-seconds must be a positive number");

const report = new Report();
const web = new URL("../../console/web/", import.meta.url);
const files = readdirSync(web, { recursive: true }).map((name) => statSync(new URL(name, web)));
const bytes = files.reduce((sum, file) => sum + (file.isFile() ? file.size : 0), 0);
report.add("all files, uncompressed", "KB", [bytes / 1000], { at_most: 300 });

const broker = await startBroker();
await fill(broker, { topics, groups });
const browser = await launch();

/** A view that shows an error would be fast and cheap. */
async function inTab(work) {
  const tab = await newTab(browser, broker);
  tab.page.on(
    "response",
    (it) => it.status() < 400 || tab.problems.push(`${it.status()} ${it.url()}`),
  );
  const result = await work(tab);
  assert.deepEqual(tab.problems, []);
  await tab.page.context().close();
  return result;
}

const rig = { broker, inTab, report };
await measureViews(rig);
await measureIdle(rig, { address: `#${settings["idle-view"]}`, seconds });
await measureTail(rig);

const flags = Object.entries(settings).map(([name, value]) => `--${name} ${value}`);
const command = `node bench/console/main.js ${flags.join(" ")}`;
const note = `Chromium ${browser.version()}, without a GPU.`;
if (results !== "-") report.write(results, { command, storageFormat: broker.storageFormat, note });
await browser.close();
// The harness stops the node on exit.
process.exit();
