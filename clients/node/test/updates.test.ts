import assert from "node:assert/strict";
import { test } from "node:test";
import { partitionForKey } from "../src/index.js";
import { ProduceService } from "../src/proto.js";
import { connect, LIMITS, refusal, status, until } from "./support.js";

const GROWN = { partitionCount: 3, limits: { ...LIMITS, recordBytesMax: 1900 } };

for (const source of ["an update", "the welcome after a break"]) {
  test(`an idle producer learns partitions and limits from ${source}`, async (t) => {
    let [hellos, appends] = [0, 0];
    await using client = await connect(t, (router) =>
      router.rpc(ProduceService.method.produceStream, async function* (requests) {
        for await (const { message } of requests) {
          if (message.case === "append") {
            // A full backlog only delays a record.
            const result =
              ++appends === 2
                ? { case: "error" as const, value: status(8, "BACKLOG_FULL") }
                : { case: "ok" as const, value: { partitions: [{ baseOffset: 0n }] } };
            yield {
              message: {
                case: "ack",
                value: { correlationId: message.value.correlationId, result },
              },
            };
            continue;
          }
          const shape = ++hellos === 1 ? { partitionCount: 1, limits: LIMITS } : GROWN;
          yield { message: { case: "welcome", value: { window: 1, ...shape } } };
          if (hellos > 1) continue;
          if (source !== "an update") throw refusal(14, "NOT_READY");
          if (message.value?.withUpdates) yield { message: { case: "update", value: GROWN } };
        }
      }),
    );
    const producer = await client.producer("t");
    await until(() => producer.send({}, { partition: 2 }).catch(() => false));
    const { partition } = await producer.send({ key: "otto", value: "x".repeat(1500) });
    assert.equal(partition, partitionForKey("otto", 3));
  });
}
