// Creating what may exist, and members of a consumer group that has declared its settings.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import {
  type CreateGroupRequest,
  GroupMode,
  GroupService,
  StallReason,
  TopicService,
} from "../src/proto.js";
import { connect, lease, recorder, refusal, subscribing, welcome } from "./support.js";

const cut = () => new ConnectError("cut", Code.Unavailable);

test("a topic that exists is returned, also by an older node", async (t) => {
  const errors = [refusal(6, "TOPIC_EXISTS"), cut(), refusal(6, "TOPIC_EXISTS")];
  await using client = await connect(t, (router) =>
    router.service(TopicService, {
      createTopic() {
        if (errors.length > 0) throw errors.shift();
        return { topic: { name: "untyped" }, existed: true };
      },
      getTopic: ({ name }) => ({ topic: { name, partitionCount: 7 } }),
    }),
  );
  const { topics } = client.admin;
  await assert.rejects(topics.create({ name: "t" }), { reason: "TOPIC_EXISTS" });
  const request = { name: "t", schema: { messageName: "Order" }, ifNotExists: true };
  assert.equal((await topics.create(request)).partitionCount, 7);
  assert.equal((await topics.create(request)).name, "untyped");
});

test("a consumer group is created with what is set, and again only if that is harmless", async (t) => {
  const requests: CreateGroupRequest[] = [];
  await using client = await connect(t, (router) =>
    router.rpc(GroupService.method.createGroup, (request) => {
      if (requests.push(request) < 3) throw cut();
      return { created: true };
    }),
  );
  const { groups } = client.admin;
  await assert.rejects(groups.create({ group: "g" }), { code: "UNAVAILABLE" });
  const made = await groups.create({ mode: "queue_by_key", filter: "", ifNotExists: true });
  assert.equal(made.created, true);
  await groups.create({ mode: GroupMode.QUEUE });
  await assert.rejects(groups.create({ mode: "stack" as never }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(groups.create({ leaseMs: 100 } as never), { code: "INVALID_ARGUMENT" });
  assert.deepEqual(
    requests.map(({ mode, filter }) => `${GroupMode[mode]} ${filter}`),
    ["UNSPECIFIED undefined", "QUEUE_BY_KEY ", "QUEUE_BY_KEY ", "QUEUE undefined"],
  );
});

test("an older node is not asked to check an update, which it would make", async (t) => {
  const codes = [Code.Unimplemented, Code.InvalidArgument, Code.PermissionDenied];
  const updateGroup = t.mock.fn(() => ({ group: {} }));
  await using client = await connect(t, (router) =>
    router.service(GroupService, {
      createGroup() {
        if (codes.length > 0) throw new ConnectError("probe", codes.shift());
        return {};
      },
      updateGroup,
    }),
  );
  const request = { group: "g", filter: "true", undeclare: ["lease_ms"], validateOnly: true };
  await assert.rejects(client.admin.groups.update(request), { code: "UNIMPLEMENTED" });
  assert.equal(updateGroup.mock.callCount(), 0);
  for (let count = 0; count < 3; count++) await client.admin.groups.update(request);
  assert.equal(updateGroup.mock.callCount(), 3);
});

test("a member logs each declared value once", async (t) => {
  const [logger, attempts] = [recorder(), ["50", "50", "60"]];
  const broker = subscribing(function* ({ filter, followDeclaredFilter, config }) {
    assert.deepEqual([followDeclaredFilter, config?.leaseMs], [true, undefined]);
    const overrides = [
      { setting: "filter", requested: filter },
      { setting: "attempts_max", requested: "3", declared: attempts.shift() },
    ];
    yield welcome({ overrides });
    if (attempts.length > 0) throw cut();
    yield lease({});
  });
  await using client = await connect(t, broker, { logger });
  const options = { filter: "a\n> 1", followDeclaredFilter: true, attemptsMax: 3 };
  const member = client.member({ group: "g", mode: "queue", ...options });
  await member.run(() => void member.close());
  assert.deepEqual(
    logger.lines.flatMap((it) => it.split("consumer group g has declared ")[1] ?? []),
    [
      "filter = (none), which holds; this member asked for a > 1",
      "attempts_max = 50, which holds; this member asked for 3",
      "attempts_max = 60, which holds; this member asked for 3",
    ],
  );
});

test("a stall is logged although its throttle was harmless before", async (t) => {
  const logger = recorder();
  const throttled = (stall?: StallReason) =>
    ({ case: "throttled", value: { message: "no field", stall } }) as const;
  const stalled = throttled(StallReason.FILTER);
  const broker = subscribing(() => [welcome(), throttled(), stalled, stalled, lease({})]);
  await using client = await connect(t, broker, { logger });
  const member = client.member({ group: "g", mode: "queue" });
  await member.run(() => void member.close());
  assert.match(logger.lines.join("\n"), /^.*held back: no field\n.*of g: stalled.*: no field$/);
});
