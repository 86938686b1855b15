import { create } from "@bufbuild/protobuf";
import {
  arrayOf,
  atLeast,
  BOOLEAN,
  check,
  checked,
  FUNCTION,
  type Rules,
  TEXT,
  whole,
} from "../check/options.js";
import { invalid } from "../errors.js";
import { type SubscribeHello, SubscribeHelloSchema } from "../gen/kelda/v1/subscribe_pb.js";
import { MODE, MODES, type ModeName, modeOf } from "../mode.js";
import { START, startPosition } from "../position.js";
import { VERSION } from "../version.js";
import type { MemberOptions } from "./options.js";

const HOUR_MS = 3_600_000;

const RULES: Rules<MemberOptions> = {
  group: TEXT,
  topics: arrayOf(TEXT),
  mode: MODE,
  from: START,
  concurrency: atLeast(1),
  prefetchRecords: atLeast(0),
  bufferBytes: atLeast(1),
  filter: TEXT,
  followDeclaredFilter: BOOLEAN,
  instanceId: TEXT,
  sessionTimeoutMs: whole(0, HOUR_MS),
  processingTimeoutMs: whole(1000, 24 * HOUR_MS),
  revokeTimeoutMs: whole(100, 24 * HOUR_MS),
  reconnectTimeoutMs: atLeast(1),
  extensionLimitMs: atLeast(1),
  leaseMs: whole(100, 12 * HOUR_MS),
  attemptsMax: whole(1, 1_000_000),
  retryDelayMs: whole(0, 2 ** 31 - 1),
  onAssign: FUNCTION,
  onRevoke: FUNCTION,
  onNotice: FUNCTION,
};

export const OPTION_NAMES = Object.keys(RULES);

export type MemberSettings = ReturnType<typeof memberSettings>;

/** Checks the options, and fills the defaults in. */
export function memberSettings(options: MemberOptions) {
  const given = checked("the options of a member", options, RULES);
  for (const name of ["group", "mode"] as const) check(name, given[name], RULES[name]);
  const mode = modeOf(given.mode) as ModeName;
  const { concurrency = 1, processingTimeoutMs = 300_000 } = given;
  if (mode !== "log" && (given.onAssign || given.onRevoke)) {
    throw invalid('onAssign and onRevoke need the mode "log": a queue assigns no partitions');
  }
  const { prefetchRecords = mode === "log" ? 1000 * Math.min(concurrency, 16) : undefined } = given;
  return {
    ...given,
    mode,
    concurrency: bounded(concurrency),
    /** Without it, the speed of the handlers decides. */
    prefetchRecords: prefetchRecords && bounded(prefetchRecords),
    bufferBytes: bounded(given.bufferBytes ?? 16 << 20),
    sessionTimeoutMs: given.sessionTimeoutMs || 10_000,
    processingTimeoutMs,
    revokeTimeoutMs: given.revokeTimeoutMs ?? processingTimeoutMs,
    reconnectTimeoutMs: given.reconnectTimeoutMs ?? Number.POSITIVE_INFINITY,
    extensionLimitMs: given.extensionLimitMs ?? given.processingTimeoutMs ?? HOUR_MS,
  };
}

/** It asks for decoded records: credit counts the compressed bytes of batches, which bound no memory. */
export function firstHello(settings: MemberSettings): SubscribeHello {
  const { group, topics, mode, from = "earliest", leaseMs, attemptsMax, retryDelayMs } = settings;
  const { sessionTimeoutMs, processingTimeoutMs, revokeTimeoutMs } = settings;
  const config = { leaseMs, attemptsMax, retryDelayMs };
  // An older broker refuses more than an hour. For 0, a newer one takes the processing timeout.
  const isImplied = revokeTimeoutMs > HOUR_MS && revokeTimeoutMs === processingTimeoutMs;
  return create(SubscribeHelloSchema, {
    group,
    topics: topics && { names: [...topics] },
    mode: MODES[mode],
    start: startPosition(from),
    config: Object.values(config).some((value) => value !== undefined) ? config : undefined,
    filter: settings.filter ?? "",
    followDeclaredFilter: settings.followDeclaredFilter ?? false,
    instanceId: settings.instanceId ?? "",
    sessionTimeoutMs,
    processingTimeoutMs,
    revokeTimeoutMs: isImplied || mode !== "log" ? 0 : revokeTimeoutMs,
    clientVersion: `kelda-node/${VERSION}`,
  });
}

/** Returns a whole number that is far from the broker's limit for the sum of credits. */
function bounded(value: number): number {
  return Math.floor(Math.min(value, 2 ** 32));
}
