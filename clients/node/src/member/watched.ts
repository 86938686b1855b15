/** A promise that knows whether anybody has asked for its result. */
export class Watched<T> extends Promise<T> {
  isWatched = false;

  static override get [Symbol.species]() {
    return Promise;
  }

  /** `await`, `catch` and `Promise.all` all call it. */
  // biome-ignore lint/suspicious/noThenProperty: this is a promise.
  override then<A = T, B = never>(
    onDone?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isWatched = true;
    return super.then(onDone, onError);
  }

  /** Waits for the end, and throws the error only if nobody else gets it. */
  claim(): Promise<unknown> {
    return super.then(undefined, (error) => {
      if (this.isWatched) return;
      this.isWatched = true;
      throw error;
    });
  }
}
