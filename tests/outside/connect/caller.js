// Calls methods by name through any client, compares the outcomes, and remembers which methods it has called.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { adminToken, isStream, methods } from "./contract.js";

const PATIENCE_MS = 60_000;

export function caller(client) {
  const uncalled = new Set(methods.map((method) => method.name));

  /** The response must have the fields of `expected`. That of a stream is an array. */
  async function call(name, request, expected, options = {}) {
    const method = methods.find((it) => it.name === name);
    uncalled.delete(name);
    const responses = await client(method, request, { token: adminToken, ...options });
    const response = isStream(method) ? responses : responses[0];
    const message = `${name}: expected ${JSON.stringify(expected)} in ${JSON.stringify(response)}`;
    assert.deepEqual(pick(response, expected), expected, message);
    return response;
  }

  async function refused(name, request, code, reason, options) {
    await assert.rejects(call(name, request, {}, options), { code, reason });
  }

  /** For the effects that follow a response. */
  async function eventually(...args) {
    const deadline = Date.now() + PATIENCE_MS;
    for (;;) {
      try {
        return await call(...args);
      } catch (error) {
        if (Date.now() > deadline) throw error;
        await sleep(50);
      }
    }
  }

  return { call, refused, eventually, uncalled };
}

/** The parts of `value` that `shape` names. An array keeps its length. */
function pick(value, shape) {
  if (typeof value !== "object" || typeof shape !== "object") return value;
  if (Array.isArray(shape)) return value.map((item, index) => pick(item, shape[index]));
  return Object.fromEntries(Object.keys(shape).map((key) => [key, pick(value[key], shape[key])]));
}
