import { type Code, KeldaError } from "../errors.js";

const IDLE_MAX = 1024;
const SEQUENCE_MAX = 2 ** 31 - 1;
/** A lost grant or a full index refuses only the last attempt, and says nothing of an earlier one. */
const LATE_REFUSALS: Code[] = ["FAILED_PRECONDITION", "PERMISSION_DENIED", "UNAUTHENTICATED"];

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
    let isInDoubt = false;
    try {
      return await write({ id, sequence }, () => {
        isInDoubt = true;
      });
    } catch (error) {
      // After a change of the principal, the broker would refuse the others too.
      if (KeldaError.is(error, "SESSION_NOT_OWNED") || KeldaError.is(error, "PRODUCER_FENCED")) {
        this.#idle = [];
        if (isFirst && !isInDoubt) return this.lend(write, false);
      }
      if (isInDoubt && KeldaError.is(error) && LATE_REFUSALS.includes(error.code)) {
        const message = `an attempt may be stored, and its repeat was refused: ${error.message}`;
        throw new KeldaError("UNAVAILABLE", message, { cause: error });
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
