/** Lines of one kind in an interval. Further ones are only counted. */
const LINES_MAX = 5;
const INTERVAL_MS = 10_000;

/** Gets the client's log. `console` and the loggers of pino and winston fit. */
export interface Logger {
  /** Work has failed or is late, and the client goes on. */
  warn(message: string): void;
  /** Records are lost, or a member has ended. */
  error(message: string): void;
}

/** The log of one producer, reader or member. A flood of one kind hides no line of another. */
export class Log {
  readonly #counts = new Map<string, number>();
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly logger: Logger,
    private readonly subject: string,
  ) {}

  write(level: keyof Logger, kind: string, message: string): void {
    const count = (this.#counts.get(kind) ?? 0) + 1;
    this.#counts.set(kind, count);
    if (this.#timer === undefined) {
      this.#timer = setTimeout(() => this.flush(), INTERVAL_MS);
      // A browser's timer is a number.
      this.#timer.unref?.();
    }
    if (count <= LINES_MAX) this.emit(level, message);
  }

  /** Ends the interval, and says how many lines it has left out. */
  flush(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const [kind, count] of this.#counts) {
      if (count > LINES_MAX) this.emit("warn", `${count - LINES_MAX} more "${kind}" events`);
    }
    this.#counts.clear();
  }

  /** Writes a line whose caller limits their number. */
  emit(level: keyof Logger, message: string): void {
    const line = `kelda: ${this.subject}: ${message}`;
    try {
      this.logger[level](line);
    } catch {
      // A broken logger must neither stop the work nor hide the line.
      console[level](line);
    }
  }
}
