const WINDOW_MS = 4000;
/** The slowest link that the defaults serve carries this in that time. */
const BYTES_MIN = 128 << 10;

/**
 * How many bytes a stream keeps under way: about those that have arrived in the last seconds. On a
 * fast link it doubles with each round trip, until other limits hold. On a slow one it keeps
 * heartbeats, confirms and other calls from waiting behind megabytes. It has no clock.
 */
export class Window {
  #recent = 0;
  #notedAt = Number.NEGATIVE_INFINITY;

  get bytes(): number {
    return Math.max(Math.floor(this.#recent), BYTES_MIN);
  }

  /** Takes bytes that have arrived since the last call. */
  note(bytes: number, now: number): void {
    const age = (now - this.#notedAt) / WINDOW_MS;
    const weight = age > 0 ? -Math.expm1(-age) / age : 1;
    this.#recent = this.#recent * Math.exp(-age) + bytes * weight;
    this.#notedAt = now;
  }
}
