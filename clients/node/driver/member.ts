// The driver's members, and the handlers that the runner steers.

import {
  type BatchContext,
  type Client,
  type ConsumedRecord,
  type Member,
  type Mode,
  NackError,
  type OwnedPartition,
  RejectError,
} from "@kelda/client";
import { jsonRecord, write } from "./json.js";
import { get, type Request } from "./request.js";
import { outputsOf } from "./transactions.js";

export const members = new Map<string, Member>();
const jobs = new Map<number, (finish: Request) => void>();
const unwatched = new WeakSet<Promise<unknown>>();
let jobCount = 0;

// As in many servers, a forgotten promise does not end the process.
process.on("unhandledRejection", (error, promise) => {
  if (!unwatched.has(promise)) throw error;
});

export async function member(client: Client, request: Request): Promise<void> {
  const { id, batch_records: batchRecords } = request;
  const tell = (event: string) => (partitions: OwnedPartition[]) =>
    write({ id, event, partitions: partitions.map((it) => it.partition) });
  const member = client.member({
    group: request.group,
    topics: [request.topic],
    mode: request.mode as Mode,
    concurrency: request.concurrency,
    prefetchRecords: request.prefetch_records,
    filter: request.filter,
    followDeclaredFilter: request.follow_declared_filter,
    instanceId: request.instance_id,
    sessionTimeoutMs: request.session_timeout_ms,
    processingTimeoutMs: request.processing_timeout_ms,
    revokeTimeoutMs: request.revoke_timeout_ms,
    extensionLimitMs: request.extension_limit_ms,
    leaseMs: request.lease_ms,
    attemptsMax: request.attempts_max,
    retryDelayMs: request.retry_delay_ms,
    ...(/log$/i.test(request.mode) && { onAssign: tell("assigned"), onRevoke: tell("revoked") }),
  });
  members.set(request.name, member);
  const run =
    batchRecords === undefined
      ? member[request.transform ? "transform" : "run"]((record, context) =>
          handle(request, [record], { ...context, attempts: [context] }),
        )
      : member[request.transform ? "transformBatches" : "runBatches"](
          (records, context) => handle(request, records, context),
          {
            batchRecords,
          },
        );
  if (request.unwatched) unwatched.add(run);
  else await run;
}

export function finish(request: Request): void {
  get(jobs, request.job)(request);
}

async function handle(
  { id, batch_records }: Request,
  consumed: ConsumedRecord[],
  { attempts, epoch, signal }: BatchContext,
) {
  const job = ++jobCount;
  const finished = new Promise<Request>((resolve) => jobs.set(job, resolve));
  const records = consumed.map(jsonRecord);
  write({
    id,
    event: "job",
    job,
    record: records[0],
    records: batch_records && records,
    attempt: attempts[0]?.attempt,
    last_cause: attempts[0]?.lastCause?.toLowerCase(),
    epoch,
  });
  signal.addEventListener("abort", () => write({ id, event: "stop", job }));
  const { outcome, delay_ms: delayMs } = await finished;
  jobs.delete(job);
  if (outcome === "reject") throw new RejectError("the runner rejects it");
  if (outcome !== "fail") return outputsOf(await finished);
  const message = "the runner fails it";
  throw delayMs === undefined ? new Error(message) : new NackError(message, { delayMs });
}
