import assert from "node:assert/strict";
import { cluster, eventually, scenario } from "../harness/index.js";
import { behindNginx } from "../harness/nginx.js";

const healthy = (page) => page.getByText("The cluster is healthy.").waitFor();

scenario(
  "the overview charts the traffic of another node, and follows that node's death",
  async ({ page, open, audit }) => {
    const topic = "overview-traffic";
    await cluster.call("TopicService/CreateTopic", { name: topic });
    await open("");
    await healthy(page);
    const legend = (title) =>
      page.locator(".card", { hasText: title }).locator(".chart-legend").textContent();
    await eventually(async () => {
      await cluster.call(
        "ProduceService/Produce",
        { topic, recordSet: { records: [{ value: btoa("x".repeat(500)) }] } },
        { node: 2 },
      );
      assert.match(await legend("Throughput"), /In [1-9].*B\/sOut 0 B\/s/);
      assert.match(await legend("Produce latency"), /p50 \d.*p99 \d/);
    });
    assert.equal(await page.locator(".steps").count(), 0);
    await cluster.kill(2);
    await page
      .locator(".health", { hasText: /kelda-3 does not|no leader/ })
      .getByRole("link")
      .waitFor();
    await page
      .locator(".zone", { hasText: "zone-c" })
      .getByText(/silent|no report/)
      .waitFor();
    await audit();
    await cluster.restart(2);
    await healthy(page);
  },
);

scenario(
  "below a path behind nginx, the console goes on when its node restarts",
  ({ page, open, submit }) =>
    behindNginx(cluster.nodes[1], async (base) => {
      await open("#/topics?create=1", { base });
      const command = await submit({ Name: "overview-proxied" });
      assert(command.endsWith(`--server ${cluster.nodes[1].url}`), command);
      await page.getByRole("heading", { name: "overview-proxied" }).waitFor();
      await page.getByRole("link", { name: "Overview" }).click();
      await healthy(page);

      await cluster.kill(1);
      await page.getByText("Offline").waitFor();
      await page.getByRole("alert").getByText("Retrying").waitFor();
      await page.getByText("The cluster is healthy.").waitFor({ state: "detached" });
      await cluster.restart(1);
      await healthy(page);
      await page.getByText("Connected").waitFor();
      await page.getByRole("alert").waitFor({ state: "detached" });
    }),
);

scenario(
  "a view whose files could not be loaded opens when the network is back",
  async ({ page, open }) => {
    await open("#/start");
    await page.getByRole("heading", { name: "First steps" }).waitFor();
    await page.route("**/views/**", (route) => route.abort());
    await page.getByRole("link", { name: "Overview" }).click();
    await page.getByText("could not be loaded").waitFor();
    await page.unrouteAll();
    await healthy(page);
  },
);

scenario(
  "a hidden tab, and a view that was left, make no calls and hold no stream",
  async ({ page, open, calls, setHidden }) => {
    const pending = new Set();
    page.on("request", (it) => it.method() === "POST" && pending.add(it));
    for (const event of ["requestfinished", "requestfailed"])
      page.on(event, (it) => pending.delete(it));
    async function assertQuiet() {
      await eventually(() => assert.equal(pending.size, 0));
      calls.length = 0;
      await page.clock.runFor(60_000);
      // Requests are reported in order, so an earlier one would be known after this one.
      await page.evaluate(() => fetch("console/logo.svg").then((it) => it.text()));
      assert.deepEqual(calls, []);
    }
    await page.clock.install();
    await open("");
    await healthy(page);
    await setHidden(true);
    await assertQuiet();
    await setHidden(false);
    await healthy(page);
    await eventually(() => assert(calls.includes("StatsService/GetClusterStats")));
    await page.getByRole("link", { name: "First steps" }).click();
    await assertQuiet();
  },
);
