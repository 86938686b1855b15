// Search and order of the lists, and the consumer groups of a topic that is to be deleted.

import assert from "node:assert/strict";
import { cluster, eventually, scenario } from "../harness/index.js";
import { column, create, press, produce, range, sees, shows } from "../harness/records.js";
import { commit } from "../queues.js";

const first = (page, title, text) =>
  eventually(async () => assert.equal((await column(page, title))[0], text));

scenario("topics are searched and sorted beyond the first page, up to a bound", async (tab) => {
  const { page, open, audit } = tab;
  // No test can afford so many real topics.
  let total = 2500;
  const name = (index) => `t.${String(index).padStart(5, "0")}.x`;
  await page.route("**/ListTopics", (route) => {
    const { prefix = "", pageSize, pageToken } = route.request().postDataJSON();
    const all = range(0, total).filter((it) => name(it).startsWith(prefix));
    const [start, end] = [Number(pageToken), Number(pageToken) + pageSize];
    const topics = all
      .slice(start, end)
      .map((it) => ({ name: name(it), id: String(it), partitionCount: it + 1 }));
    return route.fulfill({ json: { topics, nextPageToken: end < all.length ? String(end) : "" } });
  });
  await page.route("**/GetTopicStats", (route) => {
    const topics = route
      .request()
      .postDataJSON()
      .topics.map((topic) => {
        const topicId = String(Number(topic.split(".")[1]));
        return {
          topic,
          topicId,
          records: topicId === "1234" ? "9007199254740993" : "9007199254740992",
        };
      });
    assert(topics.length <= 100);
    return route.fulfill({ json: { topics } });
  });
  await open("#/topics");
  await first(page, "Name", name(0));
  await press(page, "Next");
  await first(page, "Name", name(50));
  await press(page, "Records");
  await first(page, "Name", name(1234));
  await press(page, "Partitions");
  await first(page, "Name", name(2499));
  await page.reload();
  await first(page, "Name", name(2499));
  await page.getByLabel("Name contains").fill("499.X");
  await shows(page, "Name", [2499, 1499, 499].map(name));

  total = 20_500;
  await open("#/topics?q=20499");
  await sees(page, "cover only the first 20,000");
  await sees(page, "No match");
  await page.getByLabel("Name contains").fill("t.20499");
  await shows(page, "Name", [name(20_499)]);
  await audit();
});

scenario(
  "consumer groups and grants are searched and sorted beyond the first page",
  async (tab) => {
    const { page, open } = tab;
    const names = range(100, 155).map((it) => `sorted-${it}`);
    await create("sorted");
    await produce("sorted", 0, ["x"]);
    await commit(names[0], "sorted", 1);
    await Promise.all(names.map((it) => commit(it, "sorted", Number(it !== "sorted-153"))));
    await eventually(async () => {
      const { groups = [] } = await cluster.call("StatsService/GetGroupStats", { groups: names });
      assert.equal(groups.filter((it) => it.lagRecords).length, names.length);
    });
    await open("#/groups?q=orted-1");
    await first(page, "Name", names[0]);
    await press(page, "Lag");
    await first(page, "Name", "sorted-153");

    const permission = {
      operation: "OPERATION_DESCRIBE",
      resourceKind: "RESOURCE_KIND_TOPIC",
      name: "sorted",
    };
    const grants = names.map((it) => ({ principal: `cert:${it}`, permission }));
    await cluster.call("AuthService/AddGrants", { grants });
    await open("#/access/grants");
    await page.getByLabel("Principal contains").fill("orted-1");
    await first(page, "Principal", "cert:sorted-100");
    await press(page, "Principal");
    await press(page, "Principal");
    await first(page, "Principal", "cert:sorted-154");
    await cluster.call("AuthService/RemoveGrants", { grants });
    await Promise.all(names.map((group) => cluster.call("GroupService/DeleteGroup", { group })));
  },
);

scenario("deleting a topic names all its consumer groups", async ({ page, open, audit }) => {
  const names = range(10, 33).map((it) => `doomed-${it}`);
  await Promise.all([create("doomed"), create("doomed-not")]);
  await produce("doomed", 0, ["x"]);
  await commit("secret-late", "doomed", 0);
  await commit("doomed-elsewhere", "doomed-not", 0);
  await Promise.all(names.map((it) => commit(it, "doomed", 1)));
  cluster.spawn(["consume", "--topic-prefix", "doom", "--group", "doomed-live", "--follow"]);
  await eventually(async () => {
    const { partitions } = await cluster.call("GroupService/DescribeGroup", {
      group: "doomed-live",
    });
    assert.equal(partitions.find((it) => it.position.topic === "doomed").position.offset, "1");
    const { topics } = await cluster.call("StatsService/GetTopicStats", { topics: ["doomed"] });
    assert.equal(topics[0].groupCount, 25);
  });
  const lines = (expected) =>
    eventually(async () =>
      assert.deepEqual(await page.locator(".losses p").allTextContents(), expected),
    );
  const others = [...names, "doomed-live · 1 member"];
  await open("#/topics/doomed");
  await press(page, "Delete");
  await sees(page, "This affects 25 consumer groups");
  await lines(["secret-late loses 1 unprocessed record", ...others]);
  await audit();

  await open("#/topics/doomed", {
    token: cluster.token("doomer", "--manage", "doomed", "--describe-group", "doomed-*"),
  });
  await press(page, "Delete");
  await sees(page, "This affects at least 25 consumer groups");
  await lines(["Consumer groups that you may not describe lose 1 unprocessed record", ...others]);
});
