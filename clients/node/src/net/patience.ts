const FACTOR_MAX = 8;
/** After so long without a late message, the limits are the usual ones again. */
const MEMORY_MS = 60_000;

/** Doubles the limit of the next streams after a timeout: a proxy or a browser may hide the bytes. */
export class Patience {
  #factor = 1;
  #until = Number.NEGATIVE_INFINITY;

  /** Returns the factor for the limit of a wait that begins now. */
  factor(now: number): number {
    return now < this.#until ? this.#factor : 1;
  }

  /** Notes that the link needs this factor. */
  need(factor: number, now: number): void {
    this.#factor = Math.min(factor, FACTOR_MAX);
    this.#until = now + MEMORY_MS;
  }
}
