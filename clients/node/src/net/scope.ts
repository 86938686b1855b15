/** A longer delay makes `setTimeout` fire at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

const ENDED = new Error("the work has ended");

/**
 * The lifetime of some work. Aborting it aborts the scopes below it, and frees its timers and
 * listeners. `AbortSignal.any` is not enough: it lets go of its sources only in garbage collection.
 */
export class Scope {
  /** Its sleeps, and those of later scopes below it, do not keep the process alive. Node only. */
  isBackground: boolean;
  readonly #watchers = new Set<(reason: unknown) => void>();
  #aborted = false;
  #reason: unknown;

  constructor(parent?: Scope, signal?: AbortSignal) {
    this.isBackground = parent?.isBackground ?? false;
    if (parent) this.onAbort(parent.onAbort((reason) => this.abort(reason)));
    if (!signal) return;
    const abort = () => this.abort(signal.reason);
    signal.addEventListener("abort", abort);
    this.onAbort(() => signal.removeEventListener("abort", abort));
    if (signal.aborted) abort();
  }

  get aborted(): boolean {
    return this.#aborted;
  }

  throwIfAborted(): void {
    if (this.#aborted) throw this.#reason;
  }

  abort(reason: unknown = ENDED): void {
    if (this.#aborted) return;
    this.#aborted = true;
    this.#reason = reason;
    for (const watcher of this.#watchers) watcher(reason);
    this.#watchers.clear();
  }

  /** See {@link countdown}. */
  abortAfter(delayMs: number, reason: () => unknown, since?: () => number): void {
    if (delayMs <= TIMER_MS_MAX)
      this.onAbort(countdown(delayMs, () => this.abort(reason()), since));
  }

  /** Calls `watcher` at the abort, or now if that is past. Returns a function that removes it. */
  onAbort(watcher: (reason: unknown) => void): () => void {
    if (this.#aborted) watcher(this.#reason);
    else this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  /** Waits for `work`, or throws the reason of the abort. */
  race<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      work.then(resolve, reject).finally(this.onAbort(reject));
    });
  }

  async sleep(delayMs: number): Promise<void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const elapsed = new Promise((resolve) => {
      // A timer may fire up to a millisecond early.
      timer = setTimeout(resolve, Math.min(delayMs + 1, TIMER_MS_MAX));
      if (this.isBackground) timer.unref();
    });
    await this.race(elapsed).finally(() => clearTimeout(timer));
  }
}

/**
 * Calls `fire` after a delay, which counts from the last progress if `since` tells that. Returns a
 * function that stops it.
 */
export function countdown(delayMs: number, fire: () => void, since?: () => number): () => void {
  const check = () => {
    const leftMs = since ? since() + delayMs - performance.now() : 0;
    if (leftMs >= 1) timer = setTimeout(check, leftMs);
    else fire();
  };
  let timer = setTimeout(check, delayMs);
  return () => clearTimeout(timer);
}

/** A promise that is resolved from outside. */
export class Deferred<T = void> {
  resolve!: (value: T) => void;
  readonly promise = new Promise<T>((resolve) => {
    this.resolve = resolve;
  });
}
