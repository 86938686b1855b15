import assert from "node:assert/strict";
import { test } from "node:test";
import { createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { schemaOf } from "../src/index.js";
import {
  ConsumeService,
  CreateTopicRequestSchema,
  GroupService,
  TopicService,
} from "../src/proto.js";
import { connect, subscribing, welcome } from "./support.js";

const schema = schemaOf(CreateTopicRequestSchema);

test("a schema has its imports, and needs a generated message", () => {
  const set = fromBinary(FileDescriptorSetSchema, schema.descriptorSet);
  assert.equal(createFileRegistry(set).getMessage(schema.messageName)?.name, "CreateTopicRequest");
  assert.throws(() => schemaOf({} as never), { code: "INVALID_ARGUMENT" });
});

test("a broker that ignores a filter or a schema is noticed", async (t) => {
  await using client = await connect(t, (router) => {
    subscribing(() => [welcome()])(router);
    router.rpc(TopicService.method.createTopic, () => ({ topic: {} }));
    router.rpc(GroupService.method.updateGroup, () => ({ group: {} }));
    router.rpc(ConsumeService.method.consume, async function* () {
      yield { event: { case: "started", value: { heartbeatIntervalMs: 60_000 } } };
    });
  });
  const filter = "offset > 1";
  for (const call of [
    () => client.reader("t", { filter }),
    () => client.member({ group: "g", mode: "queue", filter }).run(() => {}),
    () => client.admin.groups.update({ group: "g", filter }),
    () => client.admin.topics.create({ name: "t", schema }),
  ]) {
    await assert.rejects(call, { code: "UNIMPLEMENTED", message: /has ignored/ });
  }
});
