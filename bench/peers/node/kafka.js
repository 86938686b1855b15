// kafkajs under load.
import kafkajs from "kafkajs";
import { Check, IN_FLIGHT, POOL, serve, since, value } from "./load.js";

// kafkajs makes no batches itself, and does not keep the order of concurrent sends. So every batch has all the values,
// which is near the 1 MB of the other clients of Kafka, and the reader compares the end of the partition too.
const BATCH = POOL;
// Its log would go to the standard output.
const connect = (address) => new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });

async function produce(address, topic, seconds) {
  const producer = connect(address).producer();
  await producer.connect();
  // The first record waits for the metadata, and is not timed.
  await producer.send({ topic, messages: [{ value: value(0) }] });
  let count = 1;
  const start = performance.now();
  const sender = async () => {
    while (since(start) < seconds) {
      await producer.send({ topic, messages: Array.from({ length: BATCH }, () => ({ value: value(count++) })) });
    }
  };
  await Promise.all(Array.from({ length: Math.floor(IN_FLIGHT / BATCH) }, sender));
  const result = [count, since(start)];
  await producer.disconnect();
  return result;
}

async function read(address, topic, count) {
  // It reads only in a consumer group. The short wait is that of the last fetch, which delays `disconnect`.
  const consumer = connect(address).consumer({ groupId: topic, maxWaitTimeInMs: 50 });
  await consumer.subscribe({ topic, fromBeginning: true });
  const check = new Check();
  const result = await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error));
    const eachBatch = async ({ batch }) => {
      try {
        if (Number(batch.highWatermark) !== count) throw new Error(`${batch.highWatermark} records are stored`);
        for (const message of batch.messages) check.take(message.value);
      } catch (error) {
        reject(error);
      }
      if (check.count >= count) resolve(check.result());
    };
    consumer.run({ autoCommit: false, eachBatch }).catch(reject);
  });
  await consumer.disconnect();
  return result;
}

await serve({ produce, read });
