// Failures and stalls, and charts that are filled before anybody has looked.

import assert from "node:assert/strict";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import {
  blanks,
  commit,
  createTopic,
  describe,
  produce,
  sees,
  shows,
  states,
  work,
} from "../queues.js";

/** Waits until the coordinator has so many samples of a consumer group. */
const sampled = (group, count) =>
  eventually(async () => {
    const request = { groups: [group], withHistory: true };
    const { groups } = await cluster.call("StatsService/GetGroupStats", request);
    assert(groups[0].history.length >= count);
  });

/** The heights of the points of a chart's first line, in percent. */
async function heights(page, title) {
  const path = page.getByRole("img", { name: `Chart: ${title}` }).locator("path.line");
  const points = (await path.first().getAttribute("d")).slice(1).split("L");
  return points.map((it) => 100 - Number(it.split(",")[1]));
}

scenario(
  "a queue that fails a third of its records says so on its page, in the list and in the overview",
  async ({ page, open, audit }) => {
    await createTopic("flaky");
    await produce("flaky", blanks(12));
    const config = { retryDelayMs: 7_200_000, retryDelayMsMax: 7_200_000 };
    await work("flaky", 8, { config, action: "ACK" });
    for (const order of [17, 4711, 9])
      await work("flaky", 1, { action: "NACK", detail: `order ${order}: HTTP 503` });
    await work("flaky", 1, { action: "REJECT", detail: `${HOSTILE}\u202e` });

    await open("#/groups/flaky");
    await states(page, { Failures: "33 %" });
    await sees(page, "4 of 12 deliveries");
    const causes = page.locator(".causes li");
    assert.deepEqual(await causes.locator("b").allTextContents(), ["3", "1"]);
    assert.deepEqual(await causes.locator(".wrap").allTextContents(), [
      "nacked order …: HTTP 503",
      `rejected ${HOSTILE}‹U+202E›`,
    ]);
    await page.getByRole("link", { name: "1 to retry or purge" }).click();
    await page.waitForURL(/dead-letters\/flaky/);

    await open("#/groups?q=flaky");
    await shows(page, "Consumer groups", { State: ["failing"], Failures: ["33 %"] });
    await open("");
    await sees(page, "flaky: 4 of 12 deliveries failed, 1 new dead letter");
    await page.getByRole("link", { name: "flaky", exact: true }).click();
    await sees(page, "Causes of failures");
    await audit();

    const token = cluster.token("flaky", "--group", "flaky", "--consume", "flaky");
    await open("#/groups/flaky", { token });
    await sees(page, "Their details need consume on flaky.dlq");
    assert.deepEqual(await causes.locator(".wrap").allTextContents(), ["nacked ", "rejected "]);
  },
);

scenario("a stalled queue shows in the overview, in the list and on its page", async (tab) => {
  const { page, open, audit } = tab;
  await createTopic("tripped");
  await produce("tripped", blanks(2));
  await work("tripped", 1, { config: { breakerPercent: 0 }, action: "REJECT" });
  await open("");
  await sees(page, "tripped: its breaker has paused it");
  await audit();
  await open("#/groups?q=tripped");
  await shows(page, "Consumer groups", { State: ["stalled"] });
  await page.getByRole("link", { name: "tripped" }).first().click();
  await sees(page, "Stalled: its breaker has paused it");
  assert.equal(await page.getByText("Records are held back").count(), 0);
});

scenario("charts show what happened before their view was opened", async ({ page, open }) => {
  await createTopic("earlier");
  await produce("earlier", blanks(10));
  await commit("earlier", "earlier", 4);
  await sampled("earlier", 2);
  await produce("earlier", blanks(20));
  await sampled("earlier", 4);
  // No timer fires in the page, so it has only the response to its first call.
  await page.clock.install();
  await page.clock.pauseAt(Date.now() + 60_000);

  await open("#/groups/earlier");
  const lags = await heights(page, "Lag");
  assert.equal(Math.round((26 * lags[0]) / lags.at(-1)), 6);
  assert((await heights(page, "Progress"))[0] > 0);
  for (const [hash, title] of [
    ["#/topics/earlier", "Records"],
    ["", "Throughput"],
  ]) {
    await open(hash);
    assert((await heights(page, title)).slice(0, -1).some((it) => it > 0));
  }
  assert((await heights(page, "Consumer lag")).length > 1);
});

scenario("a new coordinator does not show the old acks as a spike", async ({ page, open }) => {
  await createTopic("moved");
  await produce("moved", blanks(50));
  await work("moved", 50, { action: "ACK" });
  const { coordinatorId } = await describe("moved");
  const { nodes } = await cluster.call("ClusterService/ListNodes");
  const { name } = nodes.find((it) => it.id === coordinatorId);
  const coordinator = cluster.nodes.findIndex((it) => it.name === name);
  await open("#/groups/moved", { node: (coordinator + 1) % 3 });
  await sees(page, "0 of 50 deliveries");
  await cluster.kill(coordinator);
  await sees(page, "no deliveries have ended");
  await states(page, { Acks: "0/s", Acked: 50 });
});

scenario("the overview has figures although a node refuses to give history", async (tab) => {
  // A node refuses any field that it does not know, as release 0.3 does with this one.
  await tab.page.route("**/GetClusterStats", (route) =>
    route.continue({ postData: route.request().postData().replace("withHistory", "withFuture") }),
  );
  const answered = tab.page.waitForResponse(
    (it) => it.url().endsWith("/GetClusterStats") && it.ok(),
  );
  await tab.open("");
  assert.equal((await answered).request().postData(), "{}");
});
