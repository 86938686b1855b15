const FIRST_MS = 50;
/** Well below the default session timeout of a member. */
const PAUSE_MS_MAX = 2000;

/** Pauses between failures in a row: exponential, with full jitter. */
export class Backoff {
  #ceilingMs = FIRST_MS;

  reset(): void {
    this.#ceilingMs = FIRST_MS;
  }

  /** Returns the next pause, which is never shorter than the broker has asked. */
  next(askedMs = 0, random = Math.random()): number {
    const pauseMs = askedMs + this.#ceilingMs * random;
    this.#ceilingMs = Math.min(this.#ceilingMs * 2, PAUSE_MS_MAX);
    return pauseMs;
  }
}
