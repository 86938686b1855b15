import { KeldaError } from "../errors.js";

const IDLE_MAX = 1024;
const SEQUENCE_MAX = 2 ** 31 - 1;

interface Writer {
  id: string;
  sequence: number;
}

/** The idle writers of a client. Each costs the broker a session, so writes reuse them. */
export class Writers {
  #idle: Writer[] = [];

  /** Gives a writer to one write. It replaces a refused one once, unless an attempt may be stored. */
  async lend<T>(
    write: (writer: Writer, onDoubt: () => void) => Promise<T>,
    isFirst = true,
  ): Promise<T> {
    const idle = this.#idle;
    const { id, sequence } = idle.pop() ?? { id: randomId(), sequence: 0 };
    let mayReplace = isFirst;
    try {
      return await write({ id, sequence }, () => {
        mayReplace = false;
      });
    } catch (error) {
      // After a change of the principal, the broker would refuse the others too.
      if (KeldaError.is(error, "SESSION_NOT_OWNED") || KeldaError.is(error, "PRODUCER_FENCED")) {
        this.#idle = [];
        if (mayReplace) return this.lend(write, false);
      }
      throw error;
    } finally {
      if (sequence < SEQUENCE_MAX && idle.length < IDLE_MAX) {
        idle.push({ id, sequence: sequence + 1 });
      }
    }
  }
}

/** A page without TLS has no `randomUUID`. */
function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (it) => it.toString(16)).join("-");
}
