package io.kelda.client;

/** Spaces the warnings of one cause. Threads may share it. */
final class Reminder {
  private final long interval;
  private long dueAt;

  Reminder(long interval) {
    this.interval = interval;
  }

  /** Whether to warn now. If so, the next interval begins. */
  synchronized boolean isDue(long now) {
    if (now < dueAt) {
      return false;
    }
    dueAt = now + interval;
    return true;
  }

  synchronized void reset() {
    dueAt = 0;
  }
}
