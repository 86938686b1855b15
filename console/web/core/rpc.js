// A client of the Connect protocol. Messages stay ProtoJSON, where 64-bit numbers are strings.

import { token } from "./storage.js";

const RETRYABLE = ["unavailable", "resource_exhausted", "deadline_exceeded", "canceled"];
/** Lets the node report a passed deadline before the browser gives up. */
const GRACE_MS = 2000;
const HEADER_BYTES = 5;
const END_OF_STREAM = 2;
const MESSAGE_BYTES_MAX = 64 << 20;

/** Set by the application, which shows the connection and the sign-in. */
export const observer = {
  reached: (/** @type {boolean} */ _reached) => {},
  refused: (/** @type {RpcError} */ _error) => {},
};

export class RpcError extends Error {
  /** Shows the place of the error. @type {(() => Child) | undefined} */
  place;

  /** @param {ConnectError} body */
  constructor({ code, message, details }) {
    super(message || code);
    const info = details?.find((it) => it.type === "google.rpc.ErrorInfo")?.debug;
    this.code = code;
    /** Empty if the error does not come from a node. */
    this.reason = info?.reason ?? "";
    this.metadata = info?.metadata ?? {};
    this.retryable = RETRYABLE.includes(code);
  }
}

/**
 * Makes a unary call, once: only the caller knows whether it is safe to repeat.
 * @template {keyof Methods} M
 * @param {M} method @param {Methods[M]["request"]} request
 * @param {{signal?: AbortSignal, timeoutMs?: number}} options
 * @returns {Promise<Methods[M]["response"]>}
 */
export async function call(method, request, { signal, timeoutMs = 10_000 } = {}) {
  const body = JSON.stringify(request);
  const headers = { "content-type": "application/json", "connect-timeout-ms": String(timeoutMs) };
  const limit = watchdog(signal, timeoutMs + GRACE_MS);
  try {
    const response = await limit.guard(post(method, headers, body, limit.signal));
    return await limit.guard(response.json());
  } catch (error) {
    // Behind a load balancer, a call can reach a node of release 0.3, which refuses this field.
    const isMalformed = error instanceof RpcError && error.reason === "MALFORMED_REQUEST";
    if (isMalformed && body.includes('"withHistory":')) {
      return call(method, { ...request, withHistory: undefined }, { signal, timeoutMs });
    }
    throw report(error, signal);
  } finally {
    limit.release();
  }
}

/**
 * Makes a server-streaming call. Leaving the loop cancels it.
 * @template {keyof Methods} M
 * @param {M} method @param {Methods[M]["request"]} request
 * @param {{signal?: AbortSignal, silenceMs?: number}} options
 * @returns {AsyncGenerator<Methods[M]["response"], void>}
 */
export async function* stream(method, request, { signal, silenceMs = 45_000 } = {}) {
  const body = new TextEncoder().encode("\0".repeat(HEADER_BYTES) + JSON.stringify(request));
  new DataView(body.buffer).setUint32(1, body.length - HEADER_BYTES);
  const headers = { "content-type": "application/connect+json" };
  const limit = watchdog(signal, silenceMs);
  try {
    const response = await limit.guard(post(method, headers, body, limit.signal));
    const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
    const take = exactly(() => limit.guard(reader.read()));
    for (;;) {
      const header = new DataView((await take(HEADER_BYTES)).buffer);
      const message = JSON.parse(new TextDecoder().decode(await take(header.getUint32(1))));
      signal?.throwIfAborted();
      if (!(header.getUint8(0) & END_OF_STREAM)) yield message;
      else if (message.error) throw new RpcError(message.error);
      else return;
    }
  } catch (error) {
    throw report(error, signal);
  } finally {
    limit.release();
  }
}

/** @param {string} method @param {Record<string, string>} headers @param {BodyInit} body @param {AbortSignal} signal */
async function post(method, headers, body, signal) {
  headers["connect-protocol-version"] = "1";
  if (token.get()) headers.authorization = `Bearer ${token.get()}`;
  const response = await fetch(`kelda.v1.${method}`, { method: "POST", headers, body, signal });
  if (response.ok) {
    observer.reached(true);
    return response;
  }
  const answer = await response.json().catch(() => null);
  if (typeof answer?.code === "string") throw new RpcError(answer);
  const code = response.status >= 500 || response.status === 429 ? "unavailable" : "unknown";
  throw new RpcError({
    code,
    message: `the node or a proxy answered with HTTP status ${response.status}`,
  });
}

/** @param {unknown} cause @param {AbortSignal} [signal] */
function report(cause, signal) {
  if (signal?.aborted) return signal.reason;
  const error =
    cause instanceof RpcError
      ? cause
      : new RpcError({ code: "unavailable", message: "the node does not answer" });
  observer.reached(error.code !== "unavailable" || error.reason !== "");
  if (error.code === "unauthenticated") observer.refused(error);
  return error;
}

/**
 * Aborts with its parent, or when one wait takes too long. Time between waits does not count.
 * @param {AbortSignal | undefined} parent @param {number} ms
 */
function watchdog(parent, ms) {
  const own = new AbortController();
  return {
    signal: parent ? AbortSignal.any([parent, own.signal]) : own.signal,
    release: () => own.abort(),
    /** @template T @param {Promise<T>} wait */
    guard(wait) {
      const timer = setTimeout(() => own.abort(), ms);
      return wait.finally(() => clearTimeout(timer));
    },
  };
}

/**
 * Cuts chunks of any size into pieces of the size that is asked for.
 * @param {() => Promise<{value?: Uint8Array}>} read
 */
function exactly(read) {
  /** @type {Uint8Array | undefined} */
  let rest;
  return async (/** @type {number} */ size) => {
    if (size > MESSAGE_BYTES_MAX)
      throw new RpcError({ code: "unknown", message: "the answer is not a Connect stream" });
    const piece = new Uint8Array(size);
    for (let filled = 0; filled < size;) {
      if (!rest?.length) rest = (await read()).value;
      if (!rest) throw new Error("the stream was cut off");
      const part = rest.subarray(0, size - filled);
      piece.set(part, filled);
      filled += part.length;
      rest = rest.subarray(part.length);
    }
    return piece;
  };
}
