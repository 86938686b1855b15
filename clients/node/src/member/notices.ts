import { type KeldaError, messageOf, RejectError } from "../errors.js";
import type { Log } from "../log.js";
import type { ConsumedRecord } from "../record.js";
import { NackError } from "./handler.js";
import { placeOf } from "./job.js";
import type { Notice } from "./options.js";

/** A state that lasts is logged again after so long. */
const REMINDER_MS = 60_000;

/** Writes the events of a member to its log. */
export class NoticeLog {
  readonly #remindAt = new Map<string, number>();
  #hasJoined = false;

  constructor(private readonly log: Log) {}

  write(notice: Notice): void {
    const warn = (message: string) => this.log.write("warn", notice.type, message);
    switch (notice.type) {
      case "joined":
        if (this.#hasJoined) warn(notice.resumed ? "resumed" : "joined again after a lost session");
        this.#hasJoined = true;
        this.#remindAt.clear();
        break;
      case "disconnected":
        warn(`disconnected, and reconnects: ${notice.error.message}`);
        break;
      case "refused":
        warn(`records may come again: ${notice.error.message}`);
        break;
      case "failed":
        warn(`the handler failed at ${nameOf(notice.record)}: ${withStack(notice.error)}`);
        break;
      case "overdue":
        warn(
          `the handler of ${nameOf(notice.record)} is overdue, so another member may get the record`,
        );
        break;
      case "throttled":
        // Each cause has its own reminder, though the figures in its message change.
        this.#remind(
          "throttled",
          `records are held back: ${notice.message}`,
          notice.message.replace(/\d/g, ""),
        );
        break;
      case "gap": {
        const { fromOffset, toOffset } = notice.gap;
        const range = `offsets ${fromOffset} up to ${toOffset} of ${placeOf(notice.gap)}`;
        const loss = `up to ${toOffset - fromOffset} records were deleted before they were processed`;
        this.log.write("error", "gap", `gap at ${range}: ${loss}`);
      }
    }
  }

  unreachable(error: KeldaError): void {
    this.#remind("unreachable", `cannot join, and keeps trying: ${error.message}`);
  }

  slowClose(): void {
    const advice = "a handler or callback that awaits close() waits for itself";
    this.log.write("warn", "closing", `the close waits for handlers; ${advice}`);
  }

  end(failure: { error: unknown } | undefined): void {
    if (failure) this.log.write("error", "ended", `ended: ${messageOf(failure.error)}`);
    this.log.flush();
  }

  #remind(kind: string, message: string, cause = kind): void {
    const now = performance.now();
    if (now < (this.#remindAt.get(cause) ?? 0)) return;
    this.#remindAt.set(cause, now + REMINDER_MS);
    this.log.write("warn", kind, message);
  }
}

function nameOf(record: ConsumedRecord): string {
  return `offset ${record.offset} of ${placeOf(record)}`;
}

function withStack(error: unknown): string {
  // These are decisions of the handler, so there is no bug to find.
  if (error instanceof NackError || error instanceof RejectError) return String(error);
  return messageOf((error instanceof Error && error.stack) || error);
}
