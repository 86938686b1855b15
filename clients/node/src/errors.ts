import { getOption } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import type { Status } from "./gen/google/rpc/status_pb.js";
import {
  type ErrorReason,
  ErrorReasonSchema,
  error as errorOption,
} from "./gen/kelda/v1/errors_pb.js";

/** The names of the gRPC codes, in the order of their numbers. */
export const CODES = [
  "OK",
  "CANCELLED",
  "UNKNOWN",
  "INVALID_ARGUMENT",
  "DEADLINE_EXCEEDED",
  "NOT_FOUND",
  "ALREADY_EXISTS",
  "PERMISSION_DENIED",
  "RESOURCE_EXHAUSTED",
  "FAILED_PRECONDITION",
  "ABORTED",
  "OUT_OF_RANGE",
  "UNIMPLEMENTED",
  "INTERNAL",
  "UNAVAILABLE",
  "DATA_LOSS",
  "UNAUTHENTICATED",
] as const;

/** The name of a gRPC code. */
export type Code = (typeof CODES)[number];

/** A reason that this version knows, such as `"UNKNOWN_TOPIC"`. */
export type Reason = Exclude<keyof typeof ErrorReason, "UNSPECIFIED">;

const RETRYABLE_CODES: readonly Code[] = ["UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED"];

/** The optional parts of a {@link KeldaError}. */
export interface ErrorDetails {
  /** See {@link KeldaError.reason}. */
  reason?: string | undefined;
  /** See {@link KeldaError.metadata}. */
  metadata?: Readonly<Record<string, string>>;
  /** See {@link KeldaError.retryAfterMs}. */
  retryAfterMs?: number | undefined;
  /** By default, the reason or the code decides. */
  retryable?: boolean;
  /** The error behind this one. */
  cause?: unknown;
}

/** The first fault of a record that the schema of its topic refuses. */
export interface Violation {
  /** A path such as `items[2].sku`. It is empty for the value as a whole. */
  field: string;
  /** The id of the rule, such as `string.min_len`. */
  rule: string;
  /** The cause in words. */
  cause: string;
}

/** An error of the broker, or of the client itself. Only those of the broker have a reason. */
export class KeldaError extends Error {
  /** The name of this class. */
  override readonly name = "KeldaError";
  /** The gRPC code. */
  readonly code: Code;
  /** The reason. A newer broker may send one that {@link Reason} lacks. */
  readonly reason: Reason | (string & {}) | undefined;
  /** Facts about the error. `errors.proto` lists the keys of each reason. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The least pause before a retry in milliseconds, if the broker has named one. */
  readonly retryAfterMs: number | undefined;
  /** Whether the same call may succeed later. The failed one may still have taken effect. */
  readonly retryable: boolean;

  /** Makes an error, for example for a test double. */
  constructor(code: Code, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? {} : { cause: details.cause });
    this.code = code;
    this.reason = details.reason;
    this.metadata = details.metadata ?? {};
    this.retryAfterMs = details.retryAfterMs;
    this.retryable = details.retryable ?? isRetryable(code, details.reason);
  }

  /** With the reason INVALID_RECORD: the fault of the record, which is not written. */
  get violation(): Violation | undefined {
    const { field = "", rule = "", cause = "" } = this.metadata;
    return this.reason === "INVALID_RECORD" ? { field, rule, cause } : undefined;
  }

  /** With the reason REVISION_MISMATCH: the present revision of the key, unless that is absent. */
  get revision(): bigint | undefined {
    const { revision = "" } = this.metadata;
    const isKnown = this.reason === "REVISION_MISMATCH" && /^\d+$/.test(revision);
    return isKnown ? BigInt(revision) : undefined;
  }

  /** Tells whether `error` is a KeldaError, and whether it has `reason` if one is given. */
  static is(error: unknown, reason?: Reason): error is KeldaError {
    return error instanceof KeldaError && (reason === undefined || error.reason === reason);
  }

  /** Reads a `google.rpc.Status`. Unknown and malformed details are left out. */
  static fromStatus(status: Status): KeldaError {
    const details = status.details.map(({ typeUrl, value }) => ({ type: typeUrl, value }));
    return new KeldaError(codeName(status.code), status.message, readDetails(details));
  }
}

/** Throw it from the handler of a queue to make a dead letter of the record at once. */
export class RejectError extends Error {
  /** The name of this class. */
  override readonly name = "RejectError";
}

export function codeName(code: number): Code {
  return CODES[code] ?? "UNKNOWN";
}

export function invalid(message: string): KeldaError {
  return new KeldaError("INVALID_ARGUMENT", message);
}

export function invalidRecord({ field, rule, cause }: Violation): KeldaError {
  const message = `the record does not fit the schema: ${field && `${field}: `}${cause} (${rule})`;
  const details = { reason: "INVALID_RECORD", metadata: { field, rule, cause }, retryable: false };
  return new KeldaError("INVALID_ARGUMENT", message, details);
}

export function keyRequired(topic: string): KeldaError {
  const message = `${topic} is compacted or has a key index: give each record a key`;
  return new KeldaError("INVALID_ARGUMENT", message, {
    reason: "KEY_REQUIRED",
    metadata: { topic },
  });
}

export function ignored(feature: string): KeldaError {
  const left = feature === "schema" ? "; the topic now exists without it" : "";
  const message = `the broker is too old, and has ignored the ${feature}${left}: upgrade all nodes`;
  return new KeldaError("UNIMPLEMENTED", message);
}

/** Says what to do if a node lacks the service of a call. */
export function explained<T>(call: Promise<T>, feature = "call"): Promise<T> {
  return call.catch((error) => {
    throw KeldaError.is(error) && error.code === "UNIMPLEMENTED" ? ignored(feature) : error;
  });
}

export function protocolError(message: string): KeldaError {
  return new KeldaError("INTERNAL", `the broker broke the protocol: ${message}`);
}

/** Returns a field that the broker must have set. */
export function present<T>(field: T | undefined): T {
  if (field === undefined) throw protocolError("an answer lacks a field");
  return field;
}

/** It never throws, though a handler may throw anything. */
export function messageOf(error: unknown): string {
  try {
    return String(error instanceof Error ? error.message : error);
  } catch {
    return "an error without a text";
  }
}

function isRetryable(code: Code, reason: string | undefined): boolean {
  const known = ErrorReasonSchema.values.find((it) => it.number > 0 && it.localName === reason);
  return known ? getOption(known, errorOption).retryable : RETRYABLE_CODES.includes(code);
}

/** Reads ErrorInfo and RetryInfo, which are too small to be worth a package of generated code. */
export function readDetails(details: { type: string; value: Uint8Array }[]): ErrorDetails {
  const read: ErrorDetails = {};
  for (const { type, value } of details) {
    try {
      const name = type.slice(type.lastIndexOf("/") + 1);
      if (name === "google.rpc.ErrorInfo") Object.assign(read, readErrorInfo(value));
      if (name === "google.rpc.RetryInfo") read.retryAfterMs = readRetryInfo(value);
    } catch {
      // Code and message are still worth reporting.
    }
  }
  return read;
}

function readErrorInfo(bytes: Uint8Array): ErrorDetails {
  const text = (message: Uint8Array, field: number) => fields(message, field).at(-1)?.string();
  const entries = fields(bytes, 3).map((field) => field.bytes());
  return {
    reason: text(bytes, 1) || undefined,
    metadata: Object.fromEntries(entries.map((it) => [text(it, 1) ?? "", text(it, 2) ?? ""])),
  };
}

function readRetryInfo(bytes: Uint8Array): number | undefined {
  const delay = fields(bytes, 1).at(-1)?.bytes();
  if (!delay) return undefined;
  const number = (field: number) => Number(fields(delay, field).at(-1)?.int64() ?? 0);
  return Math.max(0, Math.ceil(number(1) * 1000 + number(2) / 1e6));
}

/** Returns a reader for each occurrence of a field. */
function fields(message: Uint8Array, wanted: number): BinaryReader[] {
  const reader = new BinaryReader(message);
  const found = [];
  while (reader.pos < reader.len) {
    const [field, wireType] = reader.tag();
    const value = reader.skip(wireType, field);
    if (field === wanted) found.push(new BinaryReader(value));
  }
  return found;
}

/** Whether a size may be the cause of this refusal. The library's own checks give no reason. */
export function isTooLarge(error: unknown): boolean {
  if (!KeldaError.is(error) || error.code !== "INVALID_ARGUMENT") return false;
  return error.reason?.endsWith("_TOO_LARGE") ?? true;
}

/**
 * A trace must not cost records their delivery. A call that is refused for a size has stored nothing,
 * so it is made again with the plain records.
 */
export async function orUntraced<R, T>(
  call: (records: R[]) => Promise<T>,
  traced: R[],
  plain: R[],
): Promise<T> {
  try {
    return await call(traced);
  } catch (error) {
    if (!isTooLarge(error) || traced.every((it, index) => it === plain[index])) throw error;
    return call(plain);
  }
}
