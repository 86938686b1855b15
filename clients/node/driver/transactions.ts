// The driver's transactions, unique jobs and schedules.

import { type Client, Output } from "@kelda/client";
import { newRecord } from "./json.js";
import type { Request } from "./request.js";

export function outputsOf({ outputs = [] }: Request): Output[] {
  return outputs.map((it) => new Output(it.topic, newRecord(it), { partition: it.partition }));
}

export async function transact(client: Client, request: Request) {
  const { topic, expected_offset: end, idempotency_key: idempotencyKey } = request;
  const condition = { case: "ifEndOffset", value: BigInt(end ?? 0) } as const;
  const conditions = end === undefined ? [] : [{ topic, partition: 0, condition }];
  const done = await client.transact({ outputs: outputsOf(request), conditions, idempotencyKey });
  return { results: done.receipts, duplicate: done.duplicate };
}

export async function addJob(client: Client, { topic, group, name, records }: Request) {
  const record = newRecord(records[0] ?? {});
  const { added, offset } = await client.addJob({ topic, group, uniqueKey: name, record });
  return { added, offset };
}

export async function schedule({ admin }: Client, { kind, topic, name, text }: Request) {
  if (kind === "put")
    await admin.schedules.put({ topic, name, config: { cron: text, record: {} } });
  else if (kind === "pause") await admin.schedules.pause({ topic, name });
  else await admin.schedules.delete({ topic, name });
  const paused = [];
  for await (const it of admin.schedules.list({ topic })) paused.push(it.paused);
  return { paused };
}
