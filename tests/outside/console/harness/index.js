// Scenarios share one cluster and one browser, and run one after the other, each in a new tab.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { launch, newTab } from "./browser.js";
import { Cluster } from "./cluster.js";

export { eventually } from "./processes.js";

/** As markup, this would violate the content security policy, which fails the scenario. */
export const HOSTILE = `"'><img src=x onerror=alert(1)><script>alert(2)</script>`;

export const cluster = new Cluster();
const scenarios = [];

export function scenario(name, steps) {
  if (new RegExp(process.env.ONLY ?? "").test(name)) scenarios.push({ name, steps });
}

export function runScenarios() {
  assert(scenarios.length, "VIEWS and ONLY match no scenario");
  describe("the console", () => {
    let browser;
    before(async () => {
      browser = await launch();
      await cluster.start();
    });
    after(() => Promise.all([browser?.close(), cluster.stop()]));
    for (const { name, steps } of scenarios)
      test(name, { timeout: 300_000 }, (context) => run(browser, steps, context));
  });
}

async function run(browser, steps, context) {
  const tab = await newTab(browser, cluster);
  try {
    await steps(tab);
    assert.deepEqual(tab.problems, []);
  } catch (error) {
    const text = await tab.page.evaluate("document.body.innerText").catch(String);
    context.diagnostic(
      `${tab.problems.join("\n")} ${tab.page.url()} shows: ${text.replace(/\s+/g, " ").slice(0, 3000)}`,
    );
    throw error;
  } finally {
    await tab.page.context().close();
    await cluster.tidy();
  }
}
