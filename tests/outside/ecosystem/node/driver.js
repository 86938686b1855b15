// The driver of KafkaJS. drivers.py describes its commands.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";

const [command, brokers, topic, groupId] = process.argv.slice(2);
const { SCRAM_USER: username, SCRAM_PASSWORD: password, CA_FILE } = process.env;
const kafka = new kafkajs.Kafka({
  brokers: brokers.split(","),
  // Its log would go to the standard output.
  logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
  ...(username && {
    ssl: { ca: readFileSync(CA_FILE) },
    sasl: { mechanism: "scram-sha-512", username, password },
  }),
});

async function produce() {
  const producer = kafka.producer();
  await producer.connect();
  const send = (line) =>
    producer.send({ topic, messages: [{ key: line, value: line }] }).catch((error) => {
      if (error.name !== "KafkaJSNumberOfRetriesExceeded") throw error;
      console.error(`resend: ${error}`);
      return send(line);
    });
  for await (const line of createInterface({ input: process.stdin })) await send(line);
  await producer.disconnect();
}

async function consume() {
  const consumer = kafka.consumer({ groupId });
  process.once("SIGTERM", () => consumer.disconnect().then(() => process.exit()));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => console.log(String(message.value)) });
}

await { produce, consume }[command]();
