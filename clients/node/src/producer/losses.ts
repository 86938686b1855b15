import type { KeldaError } from "../errors.js";

/** Further losses are added to the last. */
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

  get first(): KeldaError | undefined {
    return this.#all.find((loss) => loss.count > 0)?.error;
  }

  /** Returns the entry to count down when a caller asks for a result after all. */
  add(error: KeldaError, count: number): Loss {
    this.onLoss({ error, count });
    this.#all = this.#all.filter((loss) => loss.count > 0);
    const loss = this.#all[LOSSES_MAX - 1] ?? { error, count: 0 };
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
