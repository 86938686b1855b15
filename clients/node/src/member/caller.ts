// A close waits for the handlers, so it must notice a handler that waits for the close.
//
// V8's async stack traces name the functions that await the running one, and cost nothing until they
// are taken. AsyncLocalStorage would slow every promise of the process, and cannot tell `await close()`
// from `close().then(exit)`, which must still wait for the ack.

import { randomUUID } from "node:crypto";
import { Scope } from "../net/scope.js";
import type { Failure } from "./task.js";

/** A handler may await a close that it has begun earlier, so the close looks again and again. */
const LOOK_MS = 20;

/** Calls a handler or a callback, and returns what that has thrown. */
export type Caller = (call: () => unknown) => Promise<Failure | undefined>;

/** Makes the caller of one member, whose name is unique in a stack trace. */
export function newCaller(): Caller {
  const caller: Caller = async (call) => {
    try {
      await call();
      return undefined;
    } catch (error) {
      return { error };
    }
  };
  return Object.defineProperty(caller, "name", {
    value: `keldaMember_${randomUUID().slice(0, 8)}`,
  });
}

/** Waits for `work` to settle, and returns false. Returns true once one of `callers` awaits this call. */
export async function isAwaitedBy(callers: Caller[], work: Promise<unknown>): Promise<boolean> {
  const scope = new Scope();
  const end = () => scope.abort();
  work.then(end, end);
  try {
    for (;;) {
      await scope.sleep(LOOK_MS);
      const names = awaitingFunctions();
      if (callers.some(({ name }) => names.includes(name))) return true;
      // A handler that hangs for another cause must not keep the process alive.
      scope.isBackground = true;
    }
  } catch {
    // The work has settled, or the runtime shows no stack.
    return false;
  }
}

/** It reads the frames themselves, since a source map changes the names in the text of a stack. */
function awaitingFunctions(): (string | null)[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  try {
    Error.stackTraceLimit = Number.POSITIVE_INFINITY;
    Error.prepareStackTrace = (_, frames) => frames.map((it) => it.getFunctionName());
    return new Error().stack as unknown as (string | null)[];
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}
