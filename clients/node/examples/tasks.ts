// Ten tasks with the client. It needs a broker at KELDA_SERVER.

import { Client, KeldaError, Position, RejectError } from "@kelda/client";

const topic = `tasks-node-${Date.now()}`;
const text = new TextDecoder();

// task: connect
await using client = new Client({ servers: process.env.KELDA_SERVER ?? "127.0.0.1:8080" });
// end task

// task: create-topic
await client.admin.topics.create({ name: topic, partitionCount: 3 });
// end task

async function produce() {
  // task: produce
  await using producer = await client.producer(topic);
  const { partition, offset } = await producer.send({ key: "anna", value: "one anvil" });
  console.log(`partition ${partition}, offset ${offset}`);
  // end task
}

async function produceMany() {
  // task: produce-many
  await using producer = await client.producer(topic, { compression: "zstd" });
  for (let order = 0; order < 100; order++) {
    // This waits only while the buffer is full.
    await producer.enqueue({ key: `customer-${order % 10}`, value: `order ${order}` });
  }
  await producer.flush();
  // end task
}

async function read() {
  // task: read
  using reader = await client.reader(topic);
  let count = 0;
  for await (const record of reader) if (record.value) count++;
  const saved = reader.position.toString();
  console.log(`read ${count} records, up to ${saved}`);
  // end task
  return saved;
}

async function resume(saved: string) {
  // task: resume
  using reader = await client.reader(topic, { from: Position.parse(saved), follow: true });
  for await (const record of reader) {
    console.log(`resumed with ${text.decode(record.value)}, now at ${reader.position}`);
    break;
  }
  // end task
}

/** Lets a task end after it has seen all 102 records. */
function countdown() {
  const controller = new AbortController();
  let left = 102;
  const handle = async (_: string) => {
    if (--left === 0) controller.abort();
  };
  return { signal: controller.signal, handle };
}

async function logMember({ signal, handle } = countdown()) {
  // task: log-member
  const member = client.member({ group: `${topic}-billing`, topics: [topic], mode: "log" });
  // It commits a record after its handler. The signal makes it leave gracefully.
  await member.run((record) => handle(text.decode(record.value)), { signal });
  // end task
  console.log("the log member has left");
}

async function queueWorker({ signal, handle } = countdown()) {
  // task: queue-worker
  const worker = client.member({
    group: `${topic}-shipping`,
    topics: [topic],
    mode: "queue",
    concurrency: 8,
  });
  await worker.run(
    async (record) => {
      const order = text.decode(record.value);
      await handle(order); // After an error, the record comes again.
      if (order === "order 13") throw new RejectError("unlucky"); // This makes a dead letter.
    },
    { signal },
  );
  // end task
  console.log("the queue worker has left");
}

async function errors() {
  // task: errors
  try {
    await client.admin.topics.get({ name: "no-such-topic" });
  } catch (error) {
    if (!KeldaError.is(error, "UNKNOWN_TOPIC")) throw error;
    console.log(`${error.metadata.topic} is missing; retryable: ${error.retryable}`);
  }
  // end task
}

export function connectSecurely() {
  // task: tls-and-token
  const client = new Client({
    servers: ["kelda-1.example.com:8080", "kelda-2.example.com:8080"],
    tls: { caFile: "ca.crt" }, // `true` trusts Node's roots.
    tokenFile: "/run/secrets/kelda-token",
  });
  // end task
  return client;
}

await produce();
await produceMany();
const saved = await read();
await produce();
await resume(saved);
await logMember();
await queueWorker();
await errors();
