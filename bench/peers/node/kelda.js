// Kelda's TypeScript client under load.
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "@kelda/client";
import { Check, IN_FLIGHT, serve, since, value } from "./load.js";

const withClient = (command) => async (address, topic, amount) => {
  const client = new Client({ servers: [address] });
  const answer = await command(client, topic, amount);
  await client.close();
  return answer;
};

async function produce(client, topic, seconds) {
  const producer = await client.producer(topic, { bufferBytes: IN_FLIGHT << 10 });
  const start = performance.now();
  let count = 0;
  while (count % 64 !== 0 || since(start) < seconds) await producer.enqueue({ value: value(count++) });
  await producer.flush();
  return [count, since(start)];
}

async function read(client, topic) {
  const check = new Check();
  for await (const record of await client.reader(topic)) check.take(record.value);
  return check.result();
}

async function latency(client, topic, count) {
  const producer = await client.producer(topic);
  const start = performance.now();
  const waits = [];
  for (let number = 0; number < count; number++) {
    const early = start + number - performance.now();
    if (early > 0) await sleep(early);
    const sent = performance.now();
    waits.push(producer.send({ value: value(number) }).then(() => since(sent)));
  }
  return Promise.all(waits);
}

await serve({ produce: withClient(produce), read: withClient(read), latency: withClient(latency) });
