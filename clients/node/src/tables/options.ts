import {
  BOOLEAN,
  CALL_RULES,
  check,
  type Rule,
  type Rules,
  SIGNAL,
  whole,
} from "../check/options.js";
import { BYTES, HEADERS } from "../check/record.js";
import { invalid } from "../errors.js";
import type { CallOptions } from "../net/channel.js";
import type { Bytes, Header } from "../record.js";

/** Options of a delete, with at most one condition. */
export interface DeleteOptions extends CallOptions {
  /**
   * Writes only if the key has this revision. An explicit `undefined` or `null` is that of an absent
   * key: a put then has the condition `ifAbsent`, and a delete is refused.
   */
  ifRevision?: bigint | undefined | null;
  /** Writes only if the key is present. */
  ifPresent?: boolean | undefined;
}

/** Options of a put, with at most one condition. */
export interface PutOptions extends DeleteOptions {
  /** Writes only if the key is absent. */
  ifAbsent?: boolean | undefined;
  /** The broker deletes the key after so many milliseconds, unless it has changed. */
  ttlMs?: number | undefined;
  /** At most 64. */
  headers?: readonly Header<Bytes>[] | undefined;
}

/** Options of a list of revisions. */
export interface RevisionsOptions extends CallOptions {
  /** Only those with a higher revision. */
  after?: bigint | undefined;
}

/** The keys of a watch; by default all. */
export interface WatchOptions {
  /** Only this key. */
  key?: Bytes | undefined;
  /** Only the keys that start with this. */
  prefix?: Bytes | undefined;
  /** Ends the watch, which then throws the reason of the signal. */
  signal?: AbortSignal | undefined;
}

const REVISION: Rule = [
  "a bigint of at least 0",
  (it) => typeof it === "bigint" && it >= 0n && it < 1n << 63n,
];
export const DELETE_RULES: Rules<DeleteOptions> = {
  ...CALL_RULES,
  ifRevision: REVISION,
  ifPresent: BOOLEAN,
};
export const PUT_RULES: Rules<PutOptions> = {
  ...DELETE_RULES,
  ifAbsent: BOOLEAN,
  ttlMs: whole(1, Number.MAX_SAFE_INTEGER),
  headers: HEADERS,
};
export const REVISIONS_RULES: Rules<RevisionsOptions> = { ...CALL_RULES, after: REVISION };
export const WATCH_RULES: Rules<WatchOptions> = { key: BYTES, prefix: BYTES, signal: SIGNAL };

/** Takes the caller's own options, since a revision that is dropped in silence protects nothing. */
export function conditionOf(options: PutOptions) {
  const { ifRevision, ifPresent, ifAbsent } = options;
  const conditions = ["ifRevision" in options, ifPresent, ifAbsent].filter(Boolean).length;
  if (conditions === 0) return undefined;
  if (conditions > 1) throw invalid("give at most one condition");
  if (ifPresent) return { case: "ifPresent", value: true } as const;
  if (ifRevision == null) return { case: "ifAbsent", value: true } as const;
  check("ifRevision", ifRevision, REVISION);
  return { case: "ifRevision", value: ifRevision } as const;
}
