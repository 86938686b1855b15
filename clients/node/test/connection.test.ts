import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { createConnection, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { create } from "@bufbuild/protobuf";
import { Client } from "../src/index.js";
import { Connection } from "../src/net/connection.js";
import { Deferred } from "../src/net/scope.js";
import { ConsumeResponseSchema, ConsumeService } from "../src/proto.js";
import { connect, forever } from "./support.js";

/** Returns an address that ignores connects: its thread accepts none, and its backlog is full. */
async function deadHost(t: TestContext): Promise<string> {
  const script = `
    const server = require("node:net").createServer();
    server.listen({ host: "127.0.0.1", port: 0, backlog: 1 }, () => {
      require("node:worker_threads").parentPort.postMessage(server.address().port);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    });`;
  const worker = new Worker(script, { eval: true });
  const [port] = await once(worker, "message");
  const fillers = [1, 2].map(() => createConnection(port, "127.0.0.1"));
  t.after(() => {
    for (const socket of fillers) socket.destroy();
    return worker.terminate();
  });
  await Promise.any(fillers.map((socket) => once(socket, "connect")));
  return `127.0.0.1:${port}`;
}

test("a close frees a socket that still connects", async (t) => {
  const client = new Client({ servers: await deadHost(t) });
  const made = new Deferred<Socket>();
  const onSocket = (message: unknown) => made.resolve((message as { socket: Socket }).socket);
  subscribe("net.client.socket", onSocket);
  t.after(() => unsubscribe("net.client.socket", onSocket));
  const call = assert.rejects(client.admin.cluster.status(), { code: "CANCELLED" });
  const socket = await made.promise;
  const closed = new Promise((resolve) => socket.once("close", resolve));
  await setImmediate();
  await Promise.all([client.close(), call, closed]);
});

test("a closed reader frees a stream that has arrived in full", async (t) => {
  const request = t.mock.method(Connection.prototype, "request");
  const opened = new Deferred();
  await using client = await connect(t, (router) =>
    router.rpc(ConsumeService.method.consume, async function* () {
      yield { event: { case: "started", value: { heartbeatIntervalMs: 1000 } } };
      await opened.promise;
      yield create(ConsumeResponseSchema, { event: { case: "end", value: {} } });
    }),
  );
  const reader = await client.reader("t");
  const stream = await request.mock.calls.at(-1)?.result;
  assert.ok(stream);
  opened.resolve();
  while (!stream.closed) await setImmediate();
  reader.close();
  await once(stream, "close");
});

test("a client has more streams than one connection allows", async (t) => {
  await using client = await connect(t, (router) =>
    router.rpc(ConsumeService.method.consume, async function* () {
      yield { event: { case: "started", value: { heartbeatIntervalMs: 600_000 } } };
      await forever;
    }),
  );
  await Promise.all(Array.from({ length: 101 }, () => client.reader("t")));
});
