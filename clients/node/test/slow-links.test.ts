// The parts behind the scenarios `slow-link-*` of the conformance suite.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer } from "node:net";
import { pipeline } from "node:stream/promises";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import { recordSize } from "../src/batch/writer.js";
import { Client, KeldaError } from "../src/index.js";
import { Window } from "../src/net/window.js";
import { Outbox } from "../src/producer/outbox.js";
import { Throughput } from "../src/producer/throughput.js";
import { ConsumeResponseSchema, ConsumeService } from "../src/proto.js";
import { Play } from "./play.js";
import { forever, recorder, serve } from "./support.js";

/** Returns the address of a link that carries the answers of `target` in small, slow steps. */
async function slowLink(t: TestContext, target: string): Promise<string> {
  const drip = async function* (chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += 4000) {
        yield chunk.subarray(at, at + 4000);
        await setTimeout(20);
      }
    }
  };
  const link = createServer((near) => {
    const far = createConnection(Number(target.split(":")[1]), "127.0.0.1");
    near.pipe(far);
    pipeline(far, drip, near).catch(() => {});
  });
  await once(link.listen(0, "127.0.0.1"), "listening");
  t.after(() => link.close());
  return `127.0.0.1:${(link.address() as AddressInfo).port}`;
}

test("a reader waits for a message that takes longer than three heartbeats", async (t) => {
  const logger = recorder();
  const broker = await serve(t, (router) =>
    router.rpc(ConsumeService.method.consume, async function* () {
      const value = { heartbeatIntervalMs: 700, positions: [{ endOffset: 1n }] };
      yield create(ConsumeResponseSchema, { event: { case: "started", value } });
      const records = [{ record: { value: new Uint8Array(600_000) } }];
      yield create(ConsumeResponseSchema, { event: { case: "records", value: { records } } });
      await forever;
    }),
  );
  await using client = new Client({ servers: await slowLink(t, broker), logger });
  const reader = await client.reader("t");
  const { value } = await reader[Symbol.asyncIterator]().next();
  assert.equal(value.value.length, 600_000);
  assert.deepEqual(logger.lines, []);
});

test("the window holds a few seconds of its link", () => {
  for (const rate of [32_000, 1_000_000, 100_000_000]) {
    const window = new Window();
    for (let sent = 0; sent < 40 * rate; sent += 1 << 18)
      window.note(1 << 18, (1000 * sent) / rate);
    assert.ok(window.bytes > 3 * rate && window.bytes < 5 * rate, `${window.bytes} at ${rate}`);
  }
});

test("after a cut a batch goes alone, and batches are small until a stream carries more", () => {
  const throughput = new Throughput();
  throughput.ack(800_000, 0);
  throughput.cut();
  throughput.connect();
  assert.deepEqual([throughput.bytes, throughput.batchBytes], [1, 200_000]);
  for (const bytes of [200_000, 3_800_000]) throughput.ack(bytes, 0);
  assert.deepEqual([throughput.bytes, throughput.batchBytes], [3_800_000, 1_000_000]);
});

test("only an ack of the oldest batch renews a delivery timeout, and only the default", () => {
  const expires = (renewsWithAcks: boolean, acked: bigint) => {
    const sizes = { partitionCount: 2, batchBytes: 1, batchRecords: 1 };
    const outbox = new Outbox({ ...sizes, deliveryTimeoutMs: 1000, renewsWithAcks }, 0);
    for (const partition of [0, 1]) {
      outbox.add({}, recordSize({}), partition, 0);
      outbox.next(8, 0);
    }
    outbox.acknowledge(acked, 0n, 900);
    return outbox.expire(1000, () => new KeldaError("DEADLINE_EXCEEDED", "late"));
  };
  assert.deepEqual([expires(true, 1n), expires(true, 2n), expires(false, 1n)], [false, true, true]);
});

test("a worker on a long link fetches ahead for its round trips", () => {
  const prefetch = (roundTripMs: number) => {
    const play = new Play({ mode: "queue" });
    const { session } = play;
    for (let offset = 0; offset < 8; offset++) {
      play.records([offset]);
      const task = session.work.start(play.now);
      assert.ok(task);
      play.now += 200;
      session.work.finish(task, undefined, play.now);
      session.tick(play.now);
      while (session.message());
      play.now += roundTripMs;
      play.confirm(BigInt(offset + 1));
    }
    return session.work.prefetch.records;
  };
  assert.deepEqual([prefetch(10), prefetch(600)], [0, 7]);
});
