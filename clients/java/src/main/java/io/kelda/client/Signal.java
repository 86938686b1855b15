package io.kelda.client;

/** Wakes the one thread that owns a call. A signal before the wait is not lost. */
final class Signal {
  private boolean isRaised;

  synchronized void raise() {
    isRaised = true;
    notifyAll();
  }

  /** Waits for a signal, but not beyond {@code until}. It may return early. */
  synchronized void await(long until) {
    long left = until - Clock.now();
    if (!isRaised && left > 0) {
      try {
        wait(left);
      } catch (InterruptedException e) {
        throw KeldaException.interrupted(e);
      }
    }
    isRaised = false;
  }
}
