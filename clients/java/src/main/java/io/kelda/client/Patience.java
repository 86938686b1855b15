package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.ErrorReason;

/** Decides how long attempts go on that get nowhere. Time is an argument. */
final class Patience {
  private final Backoff backoff = new Backoff();

  /** For the attempts after a stream has opened; may be NEVER. */
  private final long resumeTimeout;

  /** A default timeout spares an attempt whose request or response is still on the way. */
  private final boolean isElastic;

  private long timeout;
  private long deadline;

  /** Streams open even while the tier is down, so only a further message ends that outage. */
  private boolean isTierDown;

  private long deadlineBeforeOpen;

  /** The last error that was more than a timeout. */
  private KeldaException telling;

  Patience(long timeout, long now) {
    this(timeout, timeout, now);
  }

  Patience(long timeout, long resumeTimeout, long now) {
    this(timeout, resumeTimeout, now, false);
  }

  Patience(long timeout, long resumeTimeout, long now, boolean isElastic) {
    this.isElastic = isElastic;
    this.resumeTimeout = resumeTimeout;
    this.timeout = timeout;
    this.deadline = now + timeout;
  }

  long deadline() {
    return deadline;
  }

  boolean isElastic() {
    return isElastic;
  }

  /** Whether a stream has opened, and the attempts after it have no limit. */
  boolean isEndless() {
    return timeout == Clock.NEVER;
  }

  /** A stream has sent its first message. The timeout begins anew with the next failure. */
  void opened() {
    timeout = resumeTimeout;
    deadlineBeforeOpen = deadline;
    deadline = Clock.NEVER;
    telling = null;
  }

  /** The time of the first attempt after a final error. The timeout begins with its failure. */
  long startOver(long now) {
    opened();
    isTierDown = false;
    return now + backoff.next();
  }

  /** A stream has sent a further message. */
  void progressed() {
    backoff.reset();
    isTierDown = false;
  }

  /**
   * Nobody has driven the attempts for so long. That counts with a tenth of the timeout at most, so
   * that they get their chance, and still end.
   */
  void excuse(long idle) {
    if (deadline != Clock.NEVER) {
      deadline += Math.max(0, idle - timeout / 10);
    }
  }

  /**
   * The time of the next attempt.
   *
   * @throws KeldaException if there is none
   */
  long retryAt(KeldaException error, boolean mayRepeat, long now) {
    if (!mayRepeat) {
      throw error;
    }
    if (error.reason() == ErrorReason.ERROR_REASON_TIER_UNAVAILABLE && deadline == Clock.NEVER) {
      deadline = isTierDown ? deadlineBeforeOpen : deadline;
      isTierDown = true;
    }
    deadline = timeout == Clock.NEVER ? deadline : Math.min(deadline, now + timeout);
    if (telling == null || error.code() != Status.Code.DEADLINE_EXCEEDED) {
      telling = error;
    }
    if (now + Backoff.asked(error) >= deadline) {
      throw telling;
    }
    return Math.min(now + backoff.next(error), deadline);
  }
}
