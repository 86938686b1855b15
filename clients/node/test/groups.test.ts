import assert from "node:assert/strict";
import { test } from "node:test";
import { GroupService } from "../src/proto.js";
import { connect } from "./support.js";

test("later steps over dead letters demand the topic of the first", async (t) => {
  const steps: string[] = [];
  const step = (it: { startOffset: bigint; endOffset?: bigint; topicId?: bigint }) => {
    steps.push(`${it.startOffset} ${it.endOffset} ${it.topicId}`);
    const nextOffset = it.startOffset === 0n ? 5n : undefined;
    return { nextOffset, endOffset: 9n, topicId: 7n, retriedCount: 2n, redrivenCount: 3n };
  };
  await using client = await connect(t, (router) =>
    router.service(GroupService, {
      retryDeadLetters: step,
      redriveDeadLetters: step,
      listDeadLetters: step,
    }),
  );
  const { groups } = client.admin;
  assert.deepEqual(
    [await groups.retryDeadLetters({}), await groups.redriveDeadLetters({})],
    [4n, 6n],
  );
  await groups.listDeadLetters({}).next();
  const first = "0 undefined undefined";
  assert.deepEqual(steps, [first, "5 9 7", first, "5 9 7", first, "5 undefined 7"]);
});

test("a record is described, and a trim is previewed", async (t) => {
  await using client = await connect(t, (router) =>
    router.service(GroupService, {
      describeRecord: ({ offset }) => ({ attempts: Number(offset) }),
      previewTrim: ({ topic }) => ({ losses: [{ group: topic }] }),
    }),
  );
  assert.equal((await client.admin.groups.describeRecord({ offset: 3n })).attempts, 3);
  assert.equal((await client.admin.groups.previewTrim({ topic: "t" }))[0]?.group, "t");
});
