// Producers and following readers live until they are closed, and say what they wait for.

import assert from "node:assert/strict";
import type { ServerHttp2Stream } from "node:http2";
import { test } from "node:test";
import type { ConnectError, ConnectRouter } from "@connectrpc/connect";
import { Client, KeldaError } from "../src/index.js";
import { Log } from "../src/log.js";
import { QuotaWait, Wait } from "../src/net/wait.js";
import { ConsumeService, type ProduceHello, ProduceService } from "../src/proto.js";
import {
  connect,
  forever,
  LIMITS,
  lease,
  recorder,
  refusal,
  serve,
  status,
  subscribing,
  until,
  welcome,
} from "./support.js";

/** A broker whose answers a test changes. It keeps epoch, sequence and partition of each append. */
function changeable() {
  const state = {
    topicId: 1n,
    partitionCount: 1,
    helloError: undefined as ConnectError | undefined,
    ackError: undefined as string | undefined,
    hellos: [] as ProduceHello[],
    appends: [] as string[],
  };
  const routes = (router: ConnectRouter) =>
    router.rpc(ProduceService.method.produceStream, async function* (requests) {
      for await (const { message } of requests) {
        if (state.helloError) throw state.helloError;
        if (message.case === "hello") {
          state.hellos.push(message.value);
          const { topicId, partitionCount } = state;
          if ((message.value.topicId ?? topicId) !== topicId) throw refusal(9, "TOPIC_REPLACED");
          const value = { window: 4, partitionCount, limits: LIMITS, topicId };
          yield { message: { case: "welcome", value } };
        } else if (message.case === "append") {
          const { correlationId, sequence, partition } = message.value;
          state.appends.push(`${state.hellos.at(-1)?.sessionEpoch}/${sequence}/${partition}`);
          const partitions = [{ baseOffset: 0n }];
          const result = state.ackError
            ? ({ case: "error", value: status(9, state.ackError) } as const)
            : ({ case: "ok", value: { partitions } } as const);
          state.ackError = undefined;
          yield { message: { case: "ack", value: { correlationId, result } } };
        }
      }
    });
  return { state, routes };
}

test("each send after a refusal tries again, and no sequence is used twice", async (t) => {
  const [{ state, routes }, logger] = [changeable(), recorder()];
  await using client = await connect(t, routes, { logger });
  const producer = await client.producer("t");
  await producer.send({});
  for (const reason of ["PERMISSION_DENIED", "UNKNOWN_TOPIC"]) {
    state.helloError = refusal(7, reason);
    await assert.rejects(producer.send({}), { reason });
  }
  assert.match(logger.lines.join(), /producer of t: refused.*PERMISSION_DENIED/);
  state.helloError = undefined;
  const sends = [1, 2, 3].map(() => producer.send({}));
  await producer.close();
  assert.deepEqual(
    (await Promise.all(sends)).map((it) => it.offset),
    [0n, 1n, 2n],
  );
  assert.deepEqual(state.appends, ["0/0/0", "2/0/0"]);
});

test("only later records go to a new topic, by its own partitions", async (t) => {
  const { state, routes } = changeable();
  state.partitionCount = 1000;
  await using client = await connect(t, routes);
  const producer = await client.producer("t");
  Object.assign(state, { topicId: 2n, partitionCount: 1, ackError: "TOPIC_REPLACED" });
  await assert.rejects(producer.send({}), { reason: "TOPIC_REPLACED" });
  assert.equal((await producer.send({})).partition, 0);
  state.ackError = "NO_LEADER";
  await producer.send({});
  assert.deepEqual(
    state.hellos.map((it) => it.topicId),
    [undefined, undefined, 2n],
  );
});

test("an idle producer whose topic was replaced in an outage writes to the new one", async (t) => {
  const [{ state, routes }, logger] = [changeable(), recorder()];
  const streams: ServerHttp2Stream[] = [];
  const servers = await serve(t, routes, (it, path) => /Produce/.test(path) && streams.push(it));
  await using client = new Client({ servers, logger });
  const producer = await client.producer("t");
  state.topicId = 2n;
  streams[0]?.destroy();
  await until(() => /refused.*TOPIC_REPLACED/.test(logger.lines.join()));
  await producer.send({});
  assert.deepEqual(
    state.hellos.map((it) => it.topicId),
    [undefined, 1n, undefined],
  );
});

test("a session of another principal is replaced", async (t) => {
  const { state, routes } = changeable();
  await using client = await connect(t, routes);
  const producer = await client.producer("t");
  state.ackError = "SESSION_NOT_OWNED";
  await assert.rejects(producer.send({}), { reason: "SESSION_NOT_OWNED" });
  await producer.send({});
  assert.notEqual(state.hellos[0]?.sessionId, state.hellos[1]?.sessionId);
});

test("an outage at the attempt after a refusal holds the record back, and fails none", async (t) => {
  const { state, routes } = changeable();
  await using client = await connect(t, routes);
  const producer = await client.producer("t");
  state.helloError = refusal(7, "PERMISSION_DENIED");
  await assert.rejects(producer.send({}), { reason: "PERMISSION_DENIED" });
  state.helloError = refusal(14, "NOT_READY");
  const delivery = await producer.enqueue({});
  state.helloError = undefined;
  await delivery.result();
});

/** A broker whose streams give one record each, and then end with the next of these errors. */
function breaking(...errors: ConnectError[]) {
  return (router: ConnectRouter) =>
    router.rpc(ConsumeService.method.consume, async function* ({ partitions }) {
      const offset = BigInt(partitions[0]?.start?.position.value ?? 0);
      const started = { heartbeatIntervalMs: 600_000, positions: [{ nextOffset: offset }] };
      yield { event: { case: "started", value: started } };
      const value = { records: [{ offset }], nextOffset: offset + 1n };
      yield { event: { case: "records", value } };
      throw errors.shift() ?? (await forever);
    });
}

test("a follower waits for its grant, and for a new token unless that is fixed", async (t) => {
  for (const token of [() => "renewable", "fixed"]) {
    const logger = recorder();
    const errors = [refusal(7, "PERMISSION_DENIED"), refusal(16, "CREDENTIALS_REVOKED")];
    const broker = breaking(...errors, refusal(9, "TOPIC_REPLACED"));
    await using client = await connect(t, broker, { logger, token });
    const offsets: bigint[] = [];
    const loop = async () => {
      for await (const { offset } of await client.reader("t", { follow: true }))
        offsets.push(offset);
    };
    const isFixed = token === "fixed";
    await assert.rejects(loop(), { reason: isFixed ? "CREDENTIALS_REVOKED" : "TOPIC_REPLACED" });
    assert.deepEqual(offsets, isFixed ? [0n, 1n] : [0n, 1n, 2n]);
    assert.match(logger.lines.join("\n"), /reader of t: waits.*PERMISSION_DENIED\n.*goes on/);
  }
});

test("a running member waits for its grant and for a new token", async (t) => {
  const [logger, times] = [recorder(), [] as number[]];
  const broker = subscribing(function* () {
    times.push(performance.now());
    if (times.length === 2) throw refusal(16, "CREDENTIALS_REVOKED");
    yield welcome();
    if (times.length === 1) throw refusal(7, "PERMISSION_DENIED");
    yield lease({});
  });
  await using client = await connect(t, broker, { logger, token: () => "renewable" });
  const member = client.member({ group: "g", mode: "queue" });
  await member.run(() => void member.close());
  assert.match(
    logger.lines.join("\n"),
    /^.*of g.*PERMISSION_DENIED\n.*CREDENTIALS_REVOKED\n.*again.*$/,
  );
  assert.ok(Number(times[2]) - Number(times[0]) >= 2000);
});

test("a refusal ends a member that starts, has a timeout, or has a fixed token", async (t) => {
  for (const { joins = true, code = 7, timeoutMs, reconnectTimeoutMs } of [
    { joins: false },
    { timeoutMs: 60_000 },
    { reconnectTimeoutMs: 60_000 },
    { code: 16 },
  ]) {
    const broker = subscribing(function* () {
      if (joins) yield welcome();
      throw refusal(code, "REFUSED");
    });
    await using client = await connect(t, broker, { token: "fixed", timeoutMs });
    const member = client.member({ group: "g", mode: "queue", reconnectTimeoutMs });
    await assert.rejects(
      member.run(() => {}),
      { reason: "REFUSED", retryable: false },
    );
  }
});

test("with a timeout, a refusal ends a loop over a follower, and the next loop goes on", async (t) => {
  const errors = [refusal(7, "PERMISSION_DENIED"), refusal(9, "TOPIC_REPLACED")];
  await using client = await connect(t, breaking(...errors), { timeoutMs: 60_000 });
  const reader = await client.reader("t", { follow: true });
  const offsets: bigint[] = [];
  const loop = async () => {
    for await (const { offset } of reader) offsets.push(offset);
  };
  await assert.rejects(loop(), { reason: "PERMISSION_DENIED" });
  await assert.rejects(loop(), { reason: "TOPIC_REPLACED" });
  await loop();
  assert.deepEqual(offsets, [0n, 1n]);
});

test("a following reader waits beyond a minute and says so, unless a timeout is set", async (t) => {
  for (const timeoutMs of [undefined, 60_000]) {
    const logger = recorder();
    const broker = breaking(refusal(8, "OVERLOADED", 3_600_000));
    await using client = await connect(t, broker, { logger, timeoutMs });
    const reader = await client.reader("t", { follow: true });
    const iterator = reader[Symbol.asyncIterator]();
    await iterator.next();
    const next = iterator.next();
    if (timeoutMs) {
      await assert.rejects(next, { reason: "OVERLOADED" });
      continue;
    }
    await until(() => /reader of t: waits.*OVERLOADED/.test(logger.lines.join()));
    reader.close();
    assert.equal((await next).done, true);
  }
});

test("an outage is logged after a second and then seldom, however many calls wait", () => {
  const [logger, pace] = [recorder(), { quietUntil: 0 }];
  const waits = [1, 2].map(() => new Wait(new Log(logger, "a call"), pace));
  for (let second = 0; second < 25; second++) {
    for (const wait of waits)
      wait.note(new KeldaError("UNAVAILABLE", `at ${second}`), second * 1001);
  }
  for (const wait of waits) wait.end();
  assert.match(logger.lines.join("\n"), /^.*at 1\n.*at 11\n.*at 21\n.*goes on.*$/);
});

test("a quota is logged when a second has added up, and then once a minute", () => {
  const logger = recorder();
  const wait = new QuotaWait(new Log(logger, "reader of t"));
  const counts = [0, 1, 2, 61, 62].map((second) => {
    wait.note(second < 3 ? 400 : 1000, second * 1000);
    return logger.lines.length;
  });
  assert.deepEqual(counts, [0, 0, 1, 1, 2]);
});

test("a close that waits long for a handler says so", async (t) => {
  const logger = recorder();
  await using client = await connect(
    t,
    subscribing(() => [welcome(), lease({})]),
    { logger },
  );
  const member = client.member({ group: "g", mode: "queue" });
  await member.run(() => {
    void member.close();
    return until(() => logger.lines.length > 0);
  });
  assert.match(logger.lines.join(), /member of g: the close waits for handlers/);
});
