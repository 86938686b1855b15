package io.kelda.client;

import java.util.concurrent.ThreadLocalRandom;

/** Pauses after failures in a row: exponential, with full jitter. */
final class Backoff {
  private static final long FIRST_MS = 50;
  private static final long LONGEST_MS = 2_000;

  private long ceiling = FIRST_MS;

  /** The pause after one more failure. */
  long next() {
    long jitter = ThreadLocalRandom.current().nextLong(ceiling + 1);
    ceiling = Math.min(2 * ceiling, LONGEST_MS);
    return jitter;
  }

  /** The same, but at least as long as the broker has asked for. */
  long next(KeldaException error) {
    return Math.max(next(), asked(error));
  }

  void reset() {
    ceiling = FIRST_MS;
  }

  /** One more millisecond, because the clock rounds down. */
  static long asked(KeldaException error) {
    return error.retryDelay().map(delay -> Clock.millis(delay) + 1).orElse(0L);
  }
}
