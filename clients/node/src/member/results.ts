import { create } from "@bufbuild/protobuf";
import type { SubscribeHello } from "../gen/kelda/v1/subscribe_pb.js";
import {
  TransactAckSchema,
  TransactCommitSchema,
  type TransactRequest,
  TransactRequestSchema,
} from "../gen/kelda/v1/transaction_service_pb.js";
import { addAppends, untraced } from "../transaction.js";
import type { Job } from "./job.js";
import type { Task } from "./task.js";

/** A transaction takes no further task beyond these. No handler starts while twice as much waits. */
const RECORDS = 1000;
const BYTES = 4 << 20;

/**
 * Finished tasks whose outputs wait for a transaction.
 *
 * One transaction is under way at a time, which keeps the order of a partition, and lets the next one
 * fill. It needs no idempotency key: the broker refuses input that is already settled.
 */
export class Results {
  /** After a failure, a later commit would pass records whose outputs are not stored. */
  hasFailed = false;
  /** How many tasks the transaction under way has. */
  #sentCount = 0;
  #tasksMax = RECORDS;
  #records = 0;
  #bytes = 0;
  readonly #waiting: Task[] = [];

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  get isFull(): boolean {
    return this.#records >= 2 * RECORDS || this.#bytes >= 2 * BYTES;
  }

  holds(place: string): boolean {
    return this.#waiting.some(({ jobs }) => jobs[0].place === place);
  }

  push(task: Task): void {
    this.#waiting.push(task);
    this.#records += task.jobs.length;
    this.#bytes += sizeOf(task);
  }

  /** Returns the next transaction, unless one is under way. */
  seal(hello: SubscribeHello): TransactRequest | undefined {
    if (this.#sentCount > 0 || this.isEmpty) return undefined;
    let [records, bytes] = [0, 0];
    for (const task of this.#waiting.slice(0, this.#tasksMax)) {
      records += task.jobs.length;
      bytes += sizeOf(task);
      if (this.#sentCount > 0 && (records > RECORDS || bytes > BYTES)) break;
      this.#sentCount++;
    }
    return requestOf(hello, this.#waiting.slice(0, this.#sentCount));
  }

  /** Ends the transaction, and takes so many tasks out. The others go into the next one. */
  take(count = this.#sentCount): Task[] {
    const tasks = this.#waiting.splice(0, count);
    this.#sentCount = 0;
    for (const task of tasks) {
      this.#records -= task.jobs.length;
      this.#bytes -= sizeOf(task);
    }
    return tasks;
  }

  /** After a refusal, halving finds the task at fault, and a size that fits. False for one task. */
  halve(): boolean {
    if (this.#sentCount < 2) return false;
    this.#tasksMax = this.#sentCount >> 1;
    this.#sentCount = 0;
    return true;
  }

  /** Lets the oldest task go again without the traces that its outputs have inherited, if any. */
  untrace(): boolean {
    const [task] = this.#waiting;
    if (!task?.outputs?.some((it) => it.ownHeaders !== undefined)) return false;
    task.outputs = task.outputs.map(untraced);
    this.#sentCount = 0;
    return true;
  }

  grow(): void {
    this.#tasksMax = Math.min(2 * this.#tasksMax, RECORDS);
  }
}

/** The records of a task stay in memory, so they count too. */
function sizeOf({ jobs, outputs = [] }: Task): number {
  return [...jobs, ...outputs].reduce((sum, { bytes }) => sum + bytes, 0);
}

function requestOf({ group, resumeToken }: SubscribeHello, tasks: Task[]): TransactRequest {
  const request = create(TransactRequestSchema);
  const outputs = tasks.flatMap((task) => task.outputs ?? []);
  addAppends(request, outputs);
  const inputs = new Map<string, [Job, ...Job[]]>();
  for (const job of tasks.flatMap((task) => task.jobs)) {
    const source = `${job.place}/${job.epoch ?? job.leaseId}`;
    const jobs = inputs.get(source);
    if (jobs) jobs.push(job);
    else inputs.set(source, [job]);
  }
  for (const jobs of inputs.values()) {
    const { topic, partition, epoch, leaseId, offset: fromOffset } = jobs[0];
    const source = { group, resumeToken, topic, partition };
    const ranges = rangesOf(jobs);
    if (epoch === undefined) {
      request.acks.push(create(TransactAckSchema, { ...source, leaseId, ranges }));
    } else {
      const offset = ranges.at(-1)?.endOffset;
      request.commits.push(create(TransactCommitSchema, { ...source, epoch, fromOffset, offset }));
    }
  }
  return request;
}

function rangesOf(jobs: Job[]) {
  const ranges: { startOffset: bigint; endOffset: bigint }[] = [];
  for (const { offset } of jobs.sort((a, b) => Number(a.offset - b.offset))) {
    const last = ranges.at(-1);
    if (last?.endOffset === offset) last.endOffset++;
    else ranges.push({ startOffset: offset, endOffset: offset + 1n });
  }
  return ranges;
}
