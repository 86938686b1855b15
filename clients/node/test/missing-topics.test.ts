import assert from "node:assert/strict";
import { test } from "node:test";
import { GroupService, TopicService } from "../src/proto.js";
import { connect, recorder, refusal, subscribing, until, welcome } from "./support.js";

test("a member names the missing topics of its own, or of its consumer group", async (t) => {
  const logger = recorder();
  const names = ["orders", "ordrs"];
  await using client = await connect(
    t,
    (router) =>
      subscribing(() => [welcome()])(router)
        .rpc(GroupService.method.describeGroup, () => ({
          group: { topics: { names, prefix: "eu-" } },
        }))
        .rpc(TopicService.method.listTopics, () => ({}))
        .rpc(TopicService.method.getTopic, ({ name }) => {
          if (name !== "orders") throw refusal(5, "UNKNOWN_TOPIC");
          return {};
        }),
    { logger },
  );
  void client.member({ group: "own", mode: "log", topics: names }).run(() => {});
  void client.member({ group: "all", mode: "queue" }).run(() => {});
  await until(() => logger.lines.length >= 3);
  assert.deepEqual(logger.lines.map((line) => line.split(",")[0]).sort(), [
    "kelda: member of all: waits for the topic ordrs",
    "kelda: member of all: waits for topics with the prefix eu-",
    "kelda: member of own: waits for the topic ordrs",
  ]);
});
