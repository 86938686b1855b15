import assert from "node:assert/strict";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { MemberOptions } from "../src/index.js";
import type { Claims } from "../src/member/backlog.js";
import { Session } from "../src/member/session.js";
import type { Failure, Task } from "../src/member/task.js";
import {
  SettleAction,
  type SubscribeRequest,
  SubscribeRequestSchema,
  SubscribeResponseSchema,
} from "../src/proto.js";
import type { status } from "./support.js";

/** A session that has joined, with short ways to play the broker. */
export class Play {
  readonly session: Session;
  now = 0;

  constructor(options: Omit<MemberOptions, "group">, claims: Claims = new Map()) {
    this.session = new Session({ group: "g", topics: ["t"], ...options }, "cluster", claims);
    this.welcome(false);
    if (options.mode === "log") this.assign(1n);
  }

  take(event: MessageInitShape<typeof SubscribeResponseSchema>["event"]) {
    this.session.take(create(SubscribeResponseSchema, { event }), this.now);
  }

  welcome(resumed: boolean) {
    this.take({ case: "welcome", value: { resumed, resumeToken: "r", config: { leaseMs: 900 } } });
  }

  assign(epoch: bigint) {
    const partitions = [0, 1].map((partition) => ({ topic: "t", partition, epoch }));
    this.take({ case: "assign", value: { partitions } });
  }

  records(
    offsets: number[],
    { partition = 0, epoch = 1n, leaseId = 1n, keys = "", leaseLeftMs = 900n } = {},
  ) {
    const records = offsets.map((offset, index) => ({
      offset: BigInt(offset),
      record: {
        key: keys ? Buffer.from(keys.charAt(index)) : undefined,
        value: new Uint8Array(10),
      },
    }));
    const credit = { records: BigInt(offsets.length), bytes: BigInt(10 * offsets.length) };
    const value = { topic: "t", partition, epoch, leaseId, leaseLeftMs, records, credit };
    this.take({ case: "records", value });
  }

  confirm(correlationId: bigint, error?: ReturnType<typeof status>) {
    const outcome = { error, refusedIndexes: error ? [0] : [] };
    this.take({ case: "confirm", value: { correlationId, outcome } });
  }

  /** Starts all jobs that may run, and expects their offsets. */
  start(...offsets: number[]): [Task, Task, Task] {
    this.tick();
    const { work } = this.session;
    const tasks = [];
    for (let task = work.start(this.now); task; task = work.start(this.now)) tasks.push(task);
    assert.deepEqual(
      tasks.flatMap(({ jobs }) => jobs.map((job) => Number(job.offset))),
      offsets,
    );
    return tasks as [Task, Task, Task];
  }

  finish(task: Task, failure?: Failure) {
    this.session.work.finish(task, failure, this.now);
  }

  tick() {
    this.session.review(this.now);
    this.session.tick(this.now);
  }

  /** Returns all messages in short. */
  messages(): string[] {
    this.tick();
    const all = [];
    for (let message = this.session.message(); message; message = this.session.message()) {
      all.push(...describe(create(SubscribeRequestSchema, { message })));
    }
    return all;
  }

  verdicts(): string[] {
    return this.messages().filter((message) => !message.startsWith("credit"));
  }
}

function describe({ message }: SubscribeRequest): string[] {
  if (message.case === "credit") return [`credit ${message.value.records}`];
  if (message.case === "commit")
    return message.value.offsets.map((it) => `commit ${it.partition}=${it.offset}`);
  if (message.case === "revokeDone")
    return message.value.partitions.map((it) => `revoked ${it.partition}`);
  if (message.case !== "settle") return [];
  return message.value.settlements.map(({ action, ranges, durationMs, batchFailed }) => {
    assert.equal(batchFailed !== undefined, action === SettleAction.NACK);
    const isDelayed = durationMs !== undefined && action !== SettleAction.EXTEND;
    const notes = (isDelayed ? ` for ${durationMs}` : "") + (batchFailed ? " as a batch" : "");
    return `${SettleAction[action]} ${ranges.map((it) => `${it.startOffset}..${it.endOffset}`)}${notes}`;
  });
}
