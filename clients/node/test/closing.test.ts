// A handler that closes its own member or client.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import type { Client, Member } from "../src/index.js";
import { Deferred } from "../src/net/scope.js";
import { ConsumeService, SettleAction } from "../src/proto.js";
import { connect, lease, producing, subscribing, welcome } from "./support.js";

const QUEUE = { group: "g", mode: "queue" } as const;
/** The test fails if it hangs. */
const LIMIT = { timeout: 60_000 };
/** Nothing shows that a close has looked for its caller and waits on. It looks sooner than this. */
const LOOKED_MS = 100;

/** A broker with two records, which notes appends and settlements. */
async function noting(t: TestContext, events: string[]): Promise<Client> {
  const produce = producing(async () => BigInt(events.push("stored")));
  return connect(t, (router) =>
    produce(router).rpc(ConsumeService.method.subscribe, async function* (requests) {
      yield* [{ event: welcome() }, { event: lease({}, {}) }];
      for await (const { message } of requests) {
        if (message.case !== "settle") continue;
        const { correlationId, settlements } = message.value;
        for (const { action, ranges } of settlements) {
          for (const it of ranges) {
            events.push(...Array(Number(it.endOffset - it.startOffset)).fill(SettleAction[action]));
          }
        }
        yield { event: { case: "confirm", value: { correlationId } } };
      }
    }),
  );
}

const WAYS: Record<string, (member: Member, client: Client) => Promise<unknown>> = {
  "its member": (member) => member.close(),
  "its client": (_, client) => client.close(),
  "both, through other promises": (member, client) =>
    Promise.all([member.close().catch(assert.fail), client.close().finally(() => {})]),
  "a scope with `await using`": async (member) => {
    await using _ = member;
  },
  "its member, some time after the call": async (member) => {
    const closing = member.close();
    await setTimeout(LOOKED_MS);
    await closing;
  },
};

for (const [name, close] of Object.entries(WAYS)) {
  test(`handlers may await the close of ${name}, and their records are acked`, LIMIT, async (t) => {
    const events: string[] = [];
    await using client = await noting(t, events);
    const member = client.member({ ...QUEUE, concurrency: 2 });
    await member.run(async () => {
      await setImmediate();
      await close(member, client);
    });
    assert.deepEqual(events, ["ACK", "ACK"]);
  });
}

test("a handler that awaits the close of its client has its records stored", LIMIT, async (t) => {
  const events: string[] = [];
  await using client = await noting(t, events);
  const producer = await client.producer("t", { lingerMs: 60_000 });
  await client.member(QUEUE).runBatches(async () => {
    await producer.enqueue({});
    await client.close();
    events.push("returned");
  });
  assert.deepEqual(events, ["stored", "returned", "ACK", "ACK"]);
});

test("a callback may await the close of its member", LIMIT, async (t) => {
  const broker = subscribing(() => [welcome(), { case: "assign", value: { partitions: [{}] } }]);
  await using client = await connect(t, broker);
  const close = t.mock.fn(() => member.close());
  const member: Member = client.member({
    group: "g",
    mode: "log",
    onAssign: close,
    onRevoke: close,
  });
  await member.run(() => {});
  assert.equal(close.mock.callCount(), 2);
});

test("a close that its handler does not await still waits for the ack", LIMIT, async (t) => {
  const events: string[] = [];
  await using client = await noting(t, events);
  const closed = new Deferred<number>();
  await client.member(QUEUE).runBatches(async () => {
    void client.close().then(() => closed.resolve(events.push("closed")));
    await setTimeout(LOOKED_MS);
  });
  await closed.promise;
  assert.deepEqual(events, ["ACK", "ACK", "closed"]);
});

test("the handler of another member waits for the whole close", LIMIT, async (t) => {
  const events: string[] = [];
  await using client = await noting(t, events);
  await using other = await noting(t, []);
  const [member, closer] = [client.member(QUEUE), other.member(QUEUE)];
  const [started, closing] = [new Deferred(), new Deferred()];
  const run = member.runBatches(async () => {
    started.resolve();
    await closing.promise;
    await setTimeout(LOOKED_MS);
  });
  await closer.runBatches(async () => {
    await started.promise;
    closing.resolve();
    await member.close();
    events.push("closed");
    void closer.close();
  });
  await run;
  assert.deepEqual(events, ["ACK", "ACK", "closed"]);
});
