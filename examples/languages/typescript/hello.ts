// Produces three records and reads them back: node hello.js HOST:PORT
/// <reference types="node" />
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ConsumeService } from "./kelda/v1/consume_service_pb.js";
import { ProduceService } from "./kelda/v1/produce_service_pb.js";
import { TopicService } from "./kelda/v1/topic_service_pb.js";

const topic = "hello-typescript";
const transport = createGrpcTransport({ baseUrl: `http://${process.argv[2]}` });

async function hello() {
  await createClient(TopicService, transport).createTopic({ name: topic }).catch((error) => {
    if (ConnectError.from(error).code !== Code.AlreadyExists) throw error;
  });

  const text = new TextEncoder();
  const values = ["one anvil", "two buckets", "three candles"];
  const records = values.map((value) => ({ key: text.encode("anna"), value: text.encode(value) }));
  await createClient(ProduceService, transport).produce({ topic, payload: { case: "recordSet", value: { records } } });

  // Without `follow` the broker ends the stream after the last record.
  for await (const { event } of createClient(ConsumeService, transport).consume({ topic })) {
    if (event.case !== "records") continue;
    for (const { record } of event.value.records) console.log(new TextDecoder().decode(record?.value));
  }
}

hello().catch((error) => {
  console.error(ConnectError.from(error).message);
  process.exitCode = 1;
});
