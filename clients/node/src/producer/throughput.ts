import { Window } from "../net/window.js";

/** So many batches should pass before a proxy cuts their stream. */
const BATCHES_PER_STREAM = 4;
const BATCH_BYTES_MIN = 16 << 10;

/**
 * Fits the bytes under way to the link, and the batches to a proxy that limits the bytes of a stream.
 * It has no I/O and no clock.
 */
export class Throughput {
  batchBytes = Number.POSITIVE_INFINITY;
  /** On the present stream. */
  ackedBytes = 0;
  #window = new Window();
  #isCut = false;

  /** A further batch may go while fewer bytes are under way. After a cut, the first one goes alone. */
  get bytes(): number {
    return this.#isCut ? 1 : this.#window.bytes;
  }

  /** Notes a new stream, which may have another link. */
  connect(): void {
    this.#window = new Window();
    this.ackedBytes = 0;
  }

  ack(bytes: number, now: number): void {
    this.#window.note(bytes, now);
    this.ackedBytes += bytes;
    this.#isCut = false;
    this.batchBytes = Math.max(this.batchBytes, this.#passing);
  }

  /** Notes that a proxy has cut the stream while it owed acks. */
  cut(): void {
    this.#isCut = true;
    this.batchBytes = this.#passing;
  }

  get #passing(): number {
    return Math.max(this.ackedBytes / BATCHES_PER_STREAM, BATCH_BYTES_MIN);
  }
}
