package io.kelda.client;

import io.kelda.client.Backlog.Job;
import java.util.List;

/**
 * How many records may wait for a handler. In a queue, other members could have them, so this
 * follows the speed of the handlers, and gives up records that wait in vain.
 */
final class Prefetch {
  /** A partition has no other reader, so reading ahead takes nothing from anybody. */
  private static final int LOG_RECORDS = 1_000;

  /** Small records take much more memory than their bytes. */
  private static final int LOG_HANDLERS_MAX = 32;

  private static final int QUEUE_RECORDS_MAX = 256;
  private static final long WORK_MS = 100;
  private static final long WORK_MS_MAX = 2_000;
  private static final double NEWEST_WEIGHT = 0.2;

  /** Ten times the work that is fetched ahead, so that a short pause releases nothing. */
  private static final long WAIT_MS_MAX = 1_000;

  /** A later confirm has waited behind records on a slow link. */
  private static final long LATE_CONFIRM_MS = 2_000;

  private final Capacity capacity;
  private final Backlog backlog;

  /** Moving average for one record. */
  private double nanos;

  /** Grows with each success, so that one fast record or a failing handler fetches little. */
  private int ceiling;

  private boolean isStuck;

  /** The shortest so far. */
  private long roundTrip = Clock.NEVER;

  Prefetch(Capacity capacity, Backlog backlog) {
    this.capacity = capacity;
    this.backlog = backlog;
  }

  int ofLog() {
    return capacity
        .prefetch()
        .orElse(LOG_RECORDS * Math.min(capacity.concurrency(), LOG_HANDLERS_MAX));
  }

  int ofQueue() {
    double work = workAhead() * 1e6;
    double fitting = nanos > work ? 0 : capacity.concurrency() * work / Math.max(1, nanos);
    return isStuck ? 0 : capacity.prefetch().orElse((int) Math.min(ceiling, fitting));
  }

  void measure(Run run, boolean isDone) {
    double each = (double) run.nanos / run.jobs.size();
    nanos = ceiling == 0 ? each : nanos + NEWEST_WEIGHT * (each - nanos);
    ceiling = isDone ? Math.min(QUEUE_RECORDS_MAX, ceiling + run.jobs.size()) : ceiling / 2;
  }

  /** The leases of records run while they are on the link, where nobody can extend them. */
  void confirm(long waited, boolean isRoundTrip) {
    if (isRoundTrip) {
      roundTrip = Math.min(roundTrip, waited);
    }
    if (waited > LATE_CONFIRM_MS) {
      ceiling /= 2;
    }
  }

  /** Queues: takes the records out of the backlog that another member should get. */
  List<Job> shed(long now) {
    isStuck = stuckAt() <= now;
    if (isStuck) {
      ceiling = 0;
      return backlog.remove(job -> true);
    }
    if (blockedUntil() > now) {
      return List.of();
    }
    return backlog.remove(job -> job.arrivedAt() + WAIT_MS_MAX <= now);
  }

  /** When {@link #shed} has records. */
  long wakeAt() {
    return backlog.waiting() == 0 ? Clock.NEVER : Math.min(stuckAt(), blockedUntil());
  }

  /** From when the handlers count as too slow for any record to wait. */
  private long stuckAt() {
    if (backlog.running() < capacity.concurrency()) {
      return Clock.NEVER;
    }
    long lastStart = 0;
    boolean areOverdue = true;
    for (Run run : backlog.runs()) {
      lastStart = run.startedAt;
      areOverdue &= run.isOverdue;
    }
    if (areOverdue || capacity.prefetch().isPresent()) {
      return areOverdue ? 0 : Clock.NEVER;
    }
    Job next = backlog.next();
    long since = next == null ? lastStart : Math.min(lastStart, next.arrivedAt());
    return since + WAIT_MS_MAX + workAhead() - WORK_MS;
  }

  /** Credit goes out in halves, so one half must last for a round trip. */
  private long workAhead() {
    return roundTrip == Clock.NEVER ? WORK_MS : Math.clamp(2 * roundTrip, WORK_MS, WORK_MS_MAX);
  }

  /** In a queue, only a handler that has lost its lease blocks a lane, and it may never return. */
  private long blockedUntil() {
    return backlog
        .blocked()
        .mapToLong(job -> job.arrivedAt() + WAIT_MS_MAX)
        .min()
        .orElse(Clock.NEVER);
  }
}
