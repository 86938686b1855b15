package io.kelda.client;

/**
 * Warns of the failed attempts of a call or a stream, and tells when they are over. Time is an
 * argument.
 */
final class Outage {
  /** A shorter wait, such as a quick failover, stays out of the log. */
  static final long QUIET_MS = 1_000;

  static final long REMINDER_MS = 30_000;

  private final Log log;
  private final Reminder reminder;
  private final String subject;

  /** NEVER while nothing waits. */
  private long since = Clock.NEVER;

  private boolean isLogged;

  /** For a stream, such as "the reader of orders". */
  Outage(Log log, String subject) {
    this(log, subject, new Reminder(REMINDER_MS));
  }

  /** All calls of a client share one reminder. */
  Outage(Log log, String subject, Reminder reminder) {
    this.log = log;
    this.subject = subject;
    this.reminder = reminder;
  }

  /** Takes the error of an attempt that will be repeated. It has waited since {@code began}. */
  void fail(KeldaException error, long began, long now) {
    since = Math.min(since, began);
    // A long pause has no attempt that could warn.
    if (now + Backoff.asked(error) - since >= QUIET_MS && reminder.isDue(now)) {
      isLogged = true;
      log.warn("{} waits, and keeps trying: {}", subject, error.toString());
    }
  }

  /** As {@link #fail}, for a refusal. Unlike a failover, even a short one matters. */
  void refuse(KeldaException error, long now) {
    fail(error, now - QUIET_MS, now);
  }

  /** Takes note of progress. */
  void end() {
    if (isLogged) {
      reminder.reset();
      log.warn("{} goes on", subject);
    }
    since = Clock.NEVER;
    isLogged = false;
  }
}
