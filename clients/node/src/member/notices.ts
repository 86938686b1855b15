import { type KeldaError, messageOf, RejectError } from "../errors.js";
import type { Log } from "../log.js";
import { isAwaitedRefusal } from "../net/failures.js";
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

  constructor(
    private readonly log: Log,
    private readonly group: string,
  ) {}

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
      case "throttled": {
        const state = notice.stall ? "stalled until somebody acts" : "records are held back";
        const line = `${state}: ${notice.message}`;
        // Each cause has its own reminder, though the figures in its message change.
        this.#remind(notice.stall ? "stalled" : "throttled", line, line.replace(/\d/g, ""));
        break;
      }
      case "overridden": {
        const holds = `has declared ${notice.setting} = ${shown(notice.declared)}, which holds`;
        const asked = `this member asked for ${shown(notice.requested)}`;
        // It comes only once, so no limit may drop it.
        this.log.emit("warn", `consumer group ${this.group} ${holds}; ${asked}`);
        break;
      }
      case "gap": {
        const { fromOffset, toOffset } = notice.gap;
        const range = `offsets ${fromOffset} up to ${toOffset} of ${placeOf(notice.gap)}`;
        const loss = `up to ${toOffset - fromOffset} records were deleted before they were processed`;
        this.log.write("error", "gap", `gap at ${range}: ${loss}`);
      }
    }
  }

  unreachable(error: KeldaError): void {
    // Somebody must act on a refusal, so the reminder of an outage must not hide it.
    const cause = isAwaitedRefusal(error) ? error.reason : undefined;
    this.#remind("unreachable", `cannot join, and keeps trying: ${error.message}`, cause);
  }

  delayed(error: KeldaError): void {
    this.#remind("delayed", `outputs wait for their commit: ${error.message}`);
  }

  /** It comes rarely, so no limit may drop it. */
  missing(topics: string): void {
    this.log.emit("warn", `waits for ${topics}: check the name, or create the topic`);
  }

  ignoredOutputs(): void {
    this.#remind(
      "outputs",
      "run ignores the result of its handler: use transform to store outputs",
    );
  }

  slowClose(): void {
    const advice = "one that waits for this close through a callback waits for itself";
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

/** A filter may have line breaks. */
function shown(value: string): string {
  return value.replace(/[\r\n]/g, " ") || "(none)";
}

function nameOf(record: ConsumedRecord): string {
  return `offset ${record.offset} of ${placeOf(record)}`;
}

function withStack(error: unknown): string {
  // These are decisions of the handler, so there is no bug to find.
  if (error instanceof NackError || error instanceof RejectError) return String(error);
  return messageOf((error instanceof Error && error.stack) || error);
}
