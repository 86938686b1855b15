// A worker with an HTTP front. `POST /orders` queues an order, the worker ships it, and
// `GET /shipped` lists the latest ones. SIGTERM or SIGINT stops it gracefully.

import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { Client, RejectError } from "@kelda/client";

const ORDER_BYTES_MAX = 64 * 1024;
const SHIPPED_MAX = 100;
const topic = process.env.TOPIC ?? "orders-node";
const shipped: string[] = [];

const stopping = new AbortController();
for (const signal of ["SIGTERM", "SIGINT"]) process.once(signal, () => stopping.abort());

async function main() {
  await using client = new Client({ servers: process.env.KELDA_SERVER ?? "127.0.0.1:8080" });
  await client.admin.topics.create({ name: topic, ifNotExists: true });
  await using producer = await client.producer(topic);

  async function answer(request: IncomingMessage): Promise<[status: number, body: unknown]> {
    const route = `${request.method} ${request.url}`;
    if (route === "GET /shipped") return [200, shipped];
    if (route !== "POST /orders") return [404, "no such page"];
    if (!(Number(request.headers["content-length"]) <= ORDER_BYTES_MAX)) return [413, "too large"];
    const { partition, offset } = await producer.send({ value: await text(request) });
    return [202, { partition, offset: String(offset) }];
  }

  // Disposal goes upwards: the server finishes its requests, then the producer flushes.
  await using server = createServer(async (request, response) => {
    const [status, body] = await answer(request).catch((error) => [503, String(error)] as const);
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  });
  await once(server.listen(Number(process.env.PORT ?? 3000), "127.0.0.1"), "listening");
  console.log(`listening on port ${(server.address() as AddressInfo).port}`);

  const worker = client.member({
    group: `${topic}-shipping`,
    topics: [topic],
    mode: "queue",
    concurrency: 8,
  });
  await worker.run(({ value }) => ship(new TextDecoder().decode(value)), {
    signal: stopping.signal,
  });
}

function ship(order: string) {
  if (order === "") throw new RejectError("the order is empty");
  if (shipped.push(order) > SHIPPED_MAX) shipped.shift();
  console.log(`shipped ${order}`);
}

await main();
console.log("stopped");
