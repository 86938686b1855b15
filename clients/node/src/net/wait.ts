// Warnings about waits: outages and quotas.

import type { KeldaError } from "../errors.js";
import type { Log } from "../log.js";

/** A shorter wait, as at a failover, is not worth a line. */
const SILENT_MS = 1000;
const OUTAGE_REMINDER_MS = 10_000;
const QUOTA_REMINDER_MS = 60_000;

/** Logs attempts that fail in a row. */
export class Wait {
  #since: number | undefined;
  #isLogged = false;

  /** Waits with the same `pace` share one limit on their lines. */
  constructor(
    private readonly log: Log,
    private pace = { quietUntil: 0 },
  ) {}

  /** An attempt has failed, and another one follows. */
  note({ code, message, retryAfterMs = 0 }: KeldaError, now = performance.now()): void {
    this.#since ??= now;
    const isLong = now - this.#since + retryAfterMs > SILENT_MS || code === "DEADLINE_EXCEEDED";
    if (!isLong || now < this.pace.quietUntil) return;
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
