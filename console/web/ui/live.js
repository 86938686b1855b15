// Keeps a view up to date. A hidden tab makes no calls and holds no stream.

import { h, patch } from "../core/dom.js";
import { RpcError } from "../core/rpc.js";
import { button } from "./controls.js";
import { errorBox } from "./errors.js";

const BACKOFF_MS = 250;
const BACKOFF_MS_MAX = 4000;

/**
 * Runs `load` now, and `everyMs` after each end, so a slow node is never asked twice at once.
 * @param {AbortSignal} signal @param {(signal: AbortSignal) => Promise<unknown>} load
 */
export function poll(signal, load, { everyMs = 3000 } = {}) {
  return follow(signal, async (signal, alive) => {
    while (!signal.aborted) {
      await load(signal);
      alive();
      await sleep(everyMs, signal);
    }
  });
}

/**
 * Runs `work` until it returns. Starts it anew after a retryable error, after `refresh`, and when
 * the tab is shown again. Other errors wait for the user: each refusal goes into the audit log.
 * @param {AbortSignal} signal
 * @param {(signal: AbortSignal, alive: () => void) => Promise<unknown>} work Calls `alive` when it
 *   makes progress, which clears the error.
 */
export function follow(signal, work) {
  const status = h("div.status");
  let current = new AbortController();
  let failures = 0;
  let isDone = false;

  function alive() {
    if (failures) patch(status);
    failures = 0;
  }

  /** @param {AbortSignal} signal */
  async function run(signal) {
    while (!signal.aborted && !isDone) {
      try {
        await work(signal, alive);
        if (signal.aborted) return;
        isDone = true;
        alive();
      } catch (error) {
        if (signal.aborted) return;
        if (error instanceof TypeError || error instanceof ReferenceError) reportError(error);
        isDone = !(error instanceof RpcError && error.retryable);
        const box = errorBox(error);
        box.append(
          isDone
            ? button("Try again", refresh, { small: true })
            : h("span.muted.small", "Retrying…"),
        );
        patch(status, box);
        await sleep(Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** failures++), signal);
      }
    }
  }

  function refresh() {
    current.abort();
    current = new AbortController();
    isDone = false;
    const both = AbortSignal.any([signal, current.signal]);
    // Not at once, so that `work` may use what its caller defines next.
    if (!document.hidden) queueMicrotask(() => run(both));
  }

  document.addEventListener("visibilitychange", () => isDone || refresh(), { signal });
  refresh();
  return { status, refresh };
}

/** Returns early, without an error, on abort. @param {number} ms @param {AbortSignal} [signal] @returns {Promise<void>} */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const timer = setTimeout(wake, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", wake);
    function wake() {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    }
  });
}
