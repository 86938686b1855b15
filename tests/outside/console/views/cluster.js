// The cluster: its picture, drain and rebalance, and a dead node.

import assert from "node:assert/strict";
import { Cluster } from "../harness/cluster.js";
import { cluster, eventually, scenario } from "../harness/index.js";
import { buttonOf, commit, createTopic, sees, shows, states } from "../queues.js";

const nodeRow = (page, name) =>
  page.getByRole("table", { name: "Nodes" }).getByRole("row", { name });

const partitionsOf = async (on, name) =>
  (await on.call("TopicService/GetTopic", { name })).topic.partitions;

/** Waits until the picture of one topic has each replica in the column of its node. */
function agrees(page, on, topic) {
  return eventually(async () => {
    const { nodes } = await on.call("ClusterService/ListNodes");
    const partitions = await partitionsOf(on, topic);
    const titles = await page.locator(".picture th").allTextContents();
    for (const { id, name } of nodes) {
      const role = (it) =>
        it.leaderId === id
          ? "leader"
          : it.replicas.some(({ nodeId }) => nodeId === id)
            ? "follower"
            : "none";
      const squares = page.locator(".picture td").nth(titles.indexOf(name)).locator(".square");
      const drawn = await squares.evaluateAll((all) => all.map((it) => it.classList[1]));
      assert.deepEqual(
        drawn,
        partitions.map((it) => `is-${role(it)}`),
      );
    }
  });
}

scenario("a rebalance moves leaders, and a drain empties a node", async (tab) => {
  // In the shared cluster, the partitions of all other scenarios would have to move too.
  const own = new Cluster();
  try {
    await own.start();
    await own.call("TopicService/CreateTopic", { name: "moved", partitionCount: 3 });
    await tab.open("#/cluster?topic=moved", {
      base: `${own.nodes[0].url}/`,
      token: own.adminToken,
    });
    await rebalance(tab, own);
    await drain(tab, own);
  } finally {
    await own.stop();
  }
});

async function rebalance({ page, submit }, own) {
  const leaders = async () => new Set((await partitionsOf(own, "moved")).map((it) => it.leaderId));
  const [nodeId] = await leaders();
  await eventually(async () => {
    for (const partition of [0, 1, 2])
      await own.call("ClusterService/TransferLeadership", { topic: "moved", partition, nodeId });
    assert.deepEqual([...(await leaders())], [nodeId]);
  });
  await agrees(page, own, "moved");
  await sees(page.getByRole("table", { name: "Moves" }), "leaders unbalanced");
  await buttonOf(page, "Rebalance").click();
  await sees(page.getByRole("dialog"), /Leader kelda-\d → kelda-\d/);
  const command = await submit();
  await eventually(async () => assert([...(await leaders())].some((id) => id && id !== nodeId)));
  await agrees(page, own, "moved");
  assert.match(own.shell(command), /partitions moving/);
}

async function drain({ page, submit, audit }, own) {
  const row = nodeRow(page, "kelda-1");
  const node = async () =>
    (await own.call("ClusterService/ListNodes")).nodes.find((it) => it.name === "kelda-1");
  await buttonOf(row, "Drain").click();
  await assert.rejects(submit({}, { confirm: "kelda-1" }), /TOO_FEW_NODES_LEFT/);
  await own.addNode();
  assert((await node()).replicaCount > 0);
  const command = await submit();
  await sees(page, "kelda-1 is empty");
  assert.equal((await node()).replicaCount, undefined);
  await shows(page, "Nodes", { Replicas: [0, ...Array(3).fill(/^[1-9]/)] });
  await agrees(page, own, "moved");
  await page.getByRole("row", { name: "moved/0 Replica kelda-1 → kelda-4 done" }).waitFor();
  await audit();

  await buttonOf(row, "Cancel drain").click();
  const undo = await submit();
  await buttonOf(row, "Drain").waitFor();
  own.shell(command);
  assert((await node()).draining);
  own.shell(undo);
  assert(!(await node()).draining);
}

scenario("a dead node leaves partial views with a next step", async ({ page, open }) => {
  await createTopic("fragile", { replicationFactor: 1 });
  await commit("fragile", "fragile", 0);
  const [{ leaderId }] = await partitionsOf(cluster, "fragile");
  const { nodes } = await cluster.call("ClusterService/ListNodes");
  const { name } = nodes.find((it) => it.id === leaderId);
  const victim = cluster.nodes.findIndex((it) => it.name === name);
  await open("#/cluster?topic=fragile", { node: (victim + 1) % 3 });
  await agrees(page, cluster, "fragile");
  await cluster.kill(victim);
  await sees(page, `No answer from ${name}`);
  await sees(nodeRow(page, name), "silent");
  await page.getByRole("img", { name: "down: 1" }).waitFor();

  await page.evaluate("location.hash = '#/groups/fragile'");
  await sees(page, "The lag may be higher");
  await shows(page, "Partitions", { Partition: ["fragile/0"], Wait: ["–"] });
  await cluster.restart(victim);
  await states(page, { Lag: 0 });
  await cluster.call("TopicService/DeleteTopic", { name: "fragile" });
  await cluster.healthy();
});

// Real nodes need minutes for so many topics, and more than 10 s for a slow move.
scenario(
  "the picture of 10,000 topics is one page, and a slow move has its progress",
  async ({ page, open }) => {
    await open("#/dead-letters");
    await page.getByRole("heading", { name: "Dead letters" }).waitFor();
    await page.evaluate(async () => {
      const load = (name) => import(new URL(`console/views/cluster/${name}.js`, location.href));
      const [{ Model }, { picture }, { progress }] = await Promise.all(
        ["model", "picture", "moves"].map(load),
      );
      const replicaIds = ["1", "2", "3"];
      const well = (topic, partition) => ({
        topic,
        partition,
        leaderId: "1",
        replicaIds,
        settled: true,
      });
      const topics = Array.from({ length: 10_000 }, (_, index) => ({
        name: `t${10_000 + index}`,
        id: `${index}`,
      }));
      const slow = {
        ...well("t19000"),
        settled: false,
        unwell: [{ nodeId: "3", state: "REPLICA_STATE_BEHIND", behindBytes: "3072" }],
      };
      const model = new Model();
      // One missed call does not make a ready node silent.
      model.missing = ["3"];
      model.apply({
        nodes: replicaIds.map((id) => ({ id, name: `n${id}`, alive: true, ready: true })),
        topics,
        partitions: topics.flatMap((it, index) => [well(it.name), well("t10000", index)]),
      });
      model.apply({
        removedTopics: ["t10001"],
        partitions: [slow, { topic: "t19999", replicaIds }],
      });
      const { element, draw } = picture({ query: new URLSearchParams() }, () => model);
      document
        .querySelector("main")
        .replaceChildren(element, ...progress(model, slow, { sizeBytes: "4096" }));
      draw();
    });
    const names = await page.locator(".picture a").allTextContents();
    assert.deepEqual(names.slice(0, 4), ["t19999", "t19000", "t10000", "t10002"]);
    assert.equal(await page.locator(".picture .square").count(), 60);
    for (const name of ["leader: 10000", "behind: 1"])
      await page.getByRole("img", { name }).waitFor();
    await sees(page, "1 KiB of 4 KiB");
    assert.equal(await page.getByRole("meter").getAttribute("aria-valuenow"), "25");
  },
);
