import { Code, ConnectError } from "@connectrpc/connect";
import { codeName, invalid, KeldaError, readDetails } from "../errors.js";
import { explain } from "./proxies.js";

/** A node that is cut off knows of no leader while the others have one. */
const NODE_REASONS = [
  "NOT_READY",
  "NO_LEADER",
  "NO_CATALOG_LEADER",
  "CHANGE_UNKNOWN",
  "OUTCOME_UNKNOWN",
  "AUTH_UNAVAILABLE",
];
/** The codes of Node for a certificate of the server. Those with ERR_SSL are the server's alerts. */
const UNVERIFIED = /^(?!ERR_SSL).*(CERT|UNABLE_TO_VERIFY|INVALID_CA|INVALID_PURPOSE)/;
const STREAM_END = "the broker ended the stream";

/** The shortest pause of a member or a reader that waits for a grant or for new credentials. */
export const REFUSAL_PAUSE_MS = 1000;

/** Translates an error of the transport. */
export function fromTransport(thrown: unknown, address: string): KeldaError {
  const cause = ConnectError.from(thrown);
  const status = cause.metadata.get("grpc-status");
  if (status !== null || /^HTTP \d+$/.test(cause.rawMessage)) {
    const details = readDetails(cause.details.filter((detail) => "type" in detail));
    const code = codeName(Number(status) || cause.code);
    const message = status === null ? explain(cause.rawMessage) : cause.rawMessage;
    return new KeldaError(code, message, { ...details, cause });
  }
  if (cause.rawMessage.startsWith("serialize binary")) return invalid(cause.rawMessage);
  // Connect gives a broken connection any of several codes.
  const code = cause.code === Code.DeadlineExceeded ? "DEADLINE_EXCEEDED" : "UNAVAILABLE";
  return new KeldaError(code, `${address}: ${explain(cause.rawMessage)}`, { cause });
}

export function silence(address: string, afterMs: number): KeldaError {
  return new KeldaError("DEADLINE_EXCEEDED", `${address} was silent for ${afterMs} ms`);
}

export function streamEnded(): KeldaError {
  return new KeldaError("UNAVAILABLE", STREAM_END);
}

/** Whether the broker has ended the stream without an error. */
export function isStreamEnd({ message }: KeldaError): boolean {
  return message === STREAM_END;
}

/** Whether a connection has failed because the certificate of its server could not be verified. */
export function isUnverified(error: unknown): boolean {
  const { code, cause } = Object(error);
  return UNVERIFIED.test(String(code)) || (cause !== undefined && isUnverified(cause));
}

/** Whether the broker has refused the credentials, or found a grant missing. */
export function isRefusal(error: unknown): error is KeldaError {
  if (!KeldaError.is(error)) return false;
  return error.code === "PERMISSION_DENIED" || error.code === "UNAUTHENTICATED";
}

/** Tells a refusal that is waited out from that of a token which is renewed already. */
export function isAwaitedRefusal(error: KeldaError): boolean {
  return isRefusal(error) && (error.retryAfterMs ?? 0) >= REFUSAL_PAUSE_MS;
}

/** Whether another node may do better. */
export function blamesNode({ code, reason }: KeldaError): boolean {
  if (reason !== undefined) return NODE_REASONS.includes(reason);
  return code === "UNAVAILABLE" || code === "DEADLINE_EXCEEDED";
}

/** Whether it is certain that the failed call has changed nothing. */
export function hadNoEffect({ code, reason, cause }: KeldaError): boolean {
  // The broker marks a produce that it has written in part.
  const pushback = cause instanceof ConnectError && cause.metadata.get("grpc-retry-pushback-ms");
  if (pushback === "-1") return false;
  if (code === "RESOURCE_EXHAUSTED" || code === "UNAUTHENTICATED") return true;
  if (reason === "TRANSACTION_CONFLICT" || reason === "TRANSACTION_ABORTED") return true;
  return reason === "NOT_READY" || reason === "NO_CATALOG_LEADER" || reason === "AUTH_UNAVAILABLE";
}
