// Warnings about waits: outages and quotas.

import type { KeldaError } from "../errors.js";
import type { Log } from "../log.js";
import { isAwaitedRefusal } from "./failures.js";

/** A shorter wait, as at a failover, is not worth a line. */
const SILENT_MS = 1000;
const OUTAGE_REMINDER_MS = 10_000;
const QUOTA_REMINDER_MS = 60_000;

/** Logs attempts that fail in a row. */
export class Wait {
  #since: number | undefined;
  #isLogged = false;
  /** The last refusal in this wait. */
  #refusal: string | undefined;

  /** Waits with the same `pace` share one limit on their lines. */
  constructor(
    private readonly log: Log,
    private pace = { quietUntil: 0 },
  ) {}

  /** An attempt has failed, and another one follows. */
  note(error: KeldaError, now = performance.now()): void {
    const { code, message, reason = code, retryAfterMs = 0 } = error;
    this.#since ??= now;
    const isLong = now - this.#since + retryAfterMs > SILENT_MS || code === "DEADLINE_EXCEEDED";
    // Somebody must act on a refusal, so the line of an earlier cause must not hide it.
    if (isAwaitedRefusal(error) && reason !== this.#refusal) this.#refusal = reason;
    else if (!isLong || now < this.pace.quietUntil) return;
    this.pace.quietUntil = now + OUTAGE_REMINDER_MS;
    this.#isLogged = true;
    this.log.emit("warn", `waits and retries: ${message}`);
  }

  /** An attempt has succeeded. */
  end(): void {
    if (this.#isLogged) {
      const seconds = Math.ceil((performance.now() - (this.#since ?? 0)) / 1000);
      this.log.emit("warn", `goes on after a wait of ${seconds} s`);
      this.pace = { quietUntil: 0 };
    }
    this.#since = undefined;
    this.#isLogged = false;
    this.#refusal = undefined;
  }
}

/** Logs that a quota slows a stream. */
export class QuotaWait {
  /** Since the last line. */
  #waitedMs = 0;
  #quietUntil = 0;

  constructor(private readonly log: Log) {}

  note(waitedMs: number, now = performance.now()): void {
    this.#waitedMs += waitedMs;
    if (this.#waitedMs < SILENT_MS || now < this.#quietUntil) return;
    this.#waitedMs = 0;
    this.#quietUntil = now + QUOTA_REMINDER_MS;
    this.log.emit("warn", "a quota slows it: see `kelda quota list`");
  }
}
