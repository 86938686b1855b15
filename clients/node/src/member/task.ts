import { KeldaError } from "../errors.js";
import type { Encoded } from "../transaction.js";
import type { BatchContext, HandlerContext } from "./handler.js";
import type { Job } from "./job.js";

/** Wraps what was thrown, since that may be `undefined`. */
export interface Failure {
  error: unknown;
}

/** One call of a handler, and its stop signal. */
export class Task {
  /** From then on the handler counts as hung, and other members may run its records. */
  limitAt = Number.POSITIVE_INFINITY;
  isOverdue = false;
  /** Set once a transformer has returned. */
  outputs: Encoded[] | undefined;
  #reason: KeldaError | undefined;
  /** It costs more than a fast handler, so only a handler that asks for its signal gets one. */
  #controller: AbortController | undefined;

  constructor(
    readonly jobs: [Job, ...Job[]],
    readonly startedAt: number,
  ) {}

  get isStopped(): boolean {
    return this.#reason !== undefined;
  }

  stop(why: string): void {
    if (this.#reason) return;
    this.#reason = new KeldaError("CANCELLED", why);
    // Not on this stack: a listener may call the member.
    queueMicrotask(() => this.#controller?.abort(this.#reason));
  }

  /** Whether the error is only the echo of the stop. */
  isAbort({ error }: Failure): boolean {
    return this.isStopped && (error === this.#reason || Object(error).name === "AbortError");
  }

  /** Whether the stop may have caused the failure: libraries wrap an abort in errors of their own. */
  hasObeyed(failure: Failure): boolean {
    return this.isAbort(failure) || (this.isStopped && this.#controller !== undefined);
  }

  context(): HandlerContext {
    const { attempt, lastCause, epoch } = this.jobs[0];
    const signal = () => this.#signal();
    return {
      attempt,
      lastCause,
      epoch,
      get signal() {
        return signal();
      },
    };
  }

  batchContext(): BatchContext {
    const attempts = this.jobs.map(({ attempt, lastCause }) => ({ attempt, lastCause }));
    const signal = () => this.#signal();
    return {
      attempts,
      epoch: this.jobs[0].epoch,
      get signal() {
        return signal();
      },
    };
  }

  #signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#reason) this.#controller.abort(this.#reason);
    return this.#controller.signal;
  }
}
