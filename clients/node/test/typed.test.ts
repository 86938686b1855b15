import assert from "node:assert/strict";
import { test } from "node:test";
import { createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { invalidRecord } from "../src/errors.js";
import { KeldaError, schemaOf } from "../src/index.js";
import { Losses } from "../src/producer/losses.js";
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

test("a misplaced schema or configuration is refused, not dropped", async (t) => {
  await using client = await connect(t, () => {});
  const { topics, schemas } = client.admin;
  const schemaConfig = { validation: 2 };
  for (const [call, message] of [
    [() => topics.update({ name: "t", schema } as never), /schemas\.update/],
    [() => topics.create({ name: "t", config: { schema } } as never), /TopicConfig/],
    [() => topics.create({ name: "t", schema: CreateTopicRequestSchema } as never), /schemaOf/],
    [() => schemas.update({ topic: "t", schema, schemaConfig } as never), /"schemaConfig"/],
    [() => schemas.update({ topic: "t", schema, config: { mode: 2 } } as never), /"mode"/],
  ] as const) {
    await assert.rejects(call, { code: "INVALID_ARGUMENT", message });
  }
});

test("invalid records do not hide the loss of valid ones", () => {
  for (const isSeen of [false, true]) {
    const losses = new Losses();
    const invalid = invalidRecord({ field: "f", rule: "r", cause: "c" });
    const late = new KeldaError("DEADLINE_EXCEEDED", "late");
    for (let batch = 0; batch < 200; batch++) losses.add(invalid, 1);
    const loss = losses.add(late, 1);
    if (isSeen) loss.count--;
    assert.throws(() => losses.raise(), isSeen ? invalid : late);
  }
});
