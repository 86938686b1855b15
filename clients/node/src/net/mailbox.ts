import { Deferred } from "./scope.js";

/** The outgoing side of a stream. The window of the protocol bounds it. */
export class Mailbox<T> implements AsyncIterable<T> {
  readonly #messages: T[];
  #arrival: Deferred | undefined;
  #ended = false;

  constructor(first: T) {
    this.#messages = [first];
  }

  push(message: T): void {
    this.#messages.push(message);
    this.#arrival?.resolve();
  }

  /** Closes this side of the stream after the messages that wait. */
  end(): void {
    this.#ended = true;
    this.#arrival?.resolve();
  }

  async *[Symbol.asyncIterator](): AsyncIterator<T> {
    for (;;) {
      const message = this.#messages.shift();
      if (message !== undefined) {
        yield message;
      } else if (this.#ended) {
        return;
      } else {
        this.#arrival = new Deferred();
        await this.#arrival.promise;
      }
    }
  }
}
