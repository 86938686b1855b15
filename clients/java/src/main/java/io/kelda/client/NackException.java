package io.kelda.client;

import java.time.Duration;

/**
 * A handler in a queue throws it to get its record again after a delay of its own choice. That
 * counts as an attempt. In LOG mode it is an exception like any other.
 */
public final class NackException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private static final Duration DELAY_MAX = Duration.ofDays(366);

  /** Replaces the retry delay of the consumer group. */
  private final Duration delay;

  /**
   * Makes the exception.
   *
   * @param message why; a dead letter keeps its start
   * @param delay 0 to 366 days
   */
  public NackException(String message, Duration delay) {
    super(message);
    if (delay.isNegative() || delay.compareTo(DELAY_MAX) > 0) {
      throw new IllegalArgumentException("a delay must be from 0 to 366 days, not " + delay);
    }
    this.delay = delay;
  }

  /** {@return the delay before the next delivery} */
  public Duration delay() {
    return delay;
  }
}
