package io.kelda.client;

import java.time.Duration;

/** Monotonic time in milliseconds. All times and durations of type long in this package use it. */
final class Clock {
  static final long NEVER = Long.MAX_VALUE;

  private static final long ORIGIN = System.nanoTime();
  private static final Duration LONGEST = Duration.ofDays(366);

  private Clock() {}

  static long now() {
    return (System.nanoTime() - ORIGIN) / 1_000_000;
  }

  /** A duration within bounds that any time can add. */
  static long millis(Duration duration) {
    if (duration.isNegative()) {
      throw new IllegalArgumentException("a duration must not be negative: " + duration);
    }
    return (duration.compareTo(LONGEST) > 0 ? LONGEST : duration).toMillis();
  }

  /** A timeout within which something can succeed. */
  static long timeout(Duration duration) {
    long millis = millis(duration);
    if (millis == 0) {
      throw new IllegalArgumentException("a timeout must be at least 1 ms: " + duration);
    }
    return millis;
  }

  /** A duration for a field of 32 bits. */
  static int intMillis(Duration duration) {
    return (int) Math.min(Integer.MAX_VALUE, millis(duration));
  }
}
