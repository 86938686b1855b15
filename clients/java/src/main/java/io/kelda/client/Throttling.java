package io.kelda.client;

/** Warns when a quota has delayed a producer or a reader for long enough. */
final class Throttling {
  static final long REMINDER_MS = 60_000;

  private final Log log;
  private final String topic;
  private final Reminder reminder = new Reminder(REMINDER_MS);
  private long total;

  Throttling(Log log, String topic) {
    this.log = log;
    this.topic = topic;
  }

  void add(long delay) {
    if (delay <= 0) {
      return;
    }
    total += delay;
    if (total >= Outage.QUIET_MS && reminder.isDue(Clock.now())) {
      log.warn("a quota has delayed the records of {} by {} ms", topic, total);
      total = 0;
    }
  }
}
