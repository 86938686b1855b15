import type { KeldaError } from "../errors.js";

/** Further losses are added to the last of their kind. */
const LOSSES_MAX = 100;

/** Failed records whose result nobody has asked for. */
export interface Loss {
  readonly error: KeldaError;
  count: number;
}

/** The failures of a producer that no caller has seen. */
export class Losses {
  #all: Loss[] = [];

  constructor(private readonly onLoss: (loss: Loss) => void = () => {}) {}

  get count(): number {
    return this.#all.reduce((sum, loss) => sum + loss.count, 0);
  }

  /** Programs go on after an invalid record, so its error must not stand for the loss of valid ones. */
  get first(): KeldaError | undefined {
    const errors = this.#all.filter((loss) => loss.count > 0).map((loss) => loss.error);
    return errors.find((error) => !isInvalid(error)) ?? errors[0];
  }

  /** Returns the entry to count down when a caller asks for a result after all. */
  add(error: KeldaError, count: number): Loss {
    this.onLoss({ error, count });
    this.#all = this.#all.filter((loss) => loss.count > 0);
    const alike = this.#all.filter((loss) => isInvalid(loss.error) === isInvalid(error));
    const loss = alike[LOSSES_MAX - 1] ?? { error, count: 0 };
    if (loss.count === 0) this.#all.push(loss);
    loss.count += count;
    return loss;
  }

  /** Throws the first, and forgets all. */
  raise(): void {
    const { first } = this;
    this.#all = [];
    if (first) throw first;
  }
}

function isInvalid({ reason }: KeldaError): boolean {
  return reason === "INVALID_RECORD";
}
