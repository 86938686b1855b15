// Takes pictures of the views: node screenshots.js FOLDER [PATTERN]. The README's is overview-light.png.

import { setTimeout as sleep } from "node:timers/promises";
import { launch, newTab } from "./harness/browser.js";
import { Cluster } from "./harness/cluster.js";
import { seed, traffic } from "./harness/shop.js";

const [folder, pattern = ""] = process.argv.slice(2);
if (!folder) throw new Error("usage: node screenshots.js FOLDER [PATTERN]");
const LOOKS = [
  ["dark", "dark", 1360],
  ["phone", "light", 400],
  ["light", "light", 1360],
];

const cluster = new Cluster();
await cluster.start();
const browser = await launch();
const { page, open, problems } = await newTab(browser, cluster);

/** `seconds` lets the rates and charts fill. */
async function take(name, hash, { seconds = 1, click, token } = {}) {
  if (!new RegExp(pattern).test(name)) return;
  await open(hash, { token });
  if (click) await page.getByRole("button", { name: click }).first().click();
  await sleep(seconds * 1000);
  const fullPage = !(await page.locator("dialog").count());
  for (const [look, colorScheme, width] of LOOKS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    if (fullPage) {
      // A taller window, so that the sidebar is as tall as the picture.
      const height = await page.evaluate(() => document.documentElement.scrollHeight);
      await page.setViewportSize({ width, height: Math.min(height, 1500) });
    }
    await page.screenshot({ path: `${folder}/${name}-${look}.png` });
  }
}

await take("sign-in", "", { token: null });
await take("empty", "");
const { readerToken } = await seed(cluster);
const done = new AbortController();
const producing = traffic(cluster, done.signal);
await take("overview", "", { seconds: 60 });
await take("reader", "", { token: readerToken });
await take("topics", "#/topics", { seconds: 10 });
await take("topic-create", "#/topics?create=1");
await take("topic", "#/topics/orders", { seconds: 10 });
await take("records", "#/records/orders");
await take("record", "#/records/orders?partition=0&offset=1");
await take("groups", "#/groups", { seconds: 7 });
await take("group-log", "#/groups/billing", { seconds: 7 });
await take("group-queue", "#/groups/mailer");
await take("group-reset", "#/groups/mailer", { click: "Reset" });
await take("dead-letters", "#/dead-letters/mailer");
await take("dead-letter", "#/dead-letters/mailer?offset=0");
await take("cluster", "#/cluster");
await take("access", "#/access");
for (const tab of ["grants", "quotas", "audit"]) await take(`access-${tab}`, `#/access/${tab}`);
done.abort();
await producing;
await Promise.all([browser.close(), cluster.stop()]);
if (problems.length) throw new Error(problems.join("\n"));
