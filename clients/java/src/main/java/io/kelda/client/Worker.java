package io.kelda.client;

import java.util.Arrays;

/** A thread of this library. It runs handlers or callbacks, which may call the library again. */
final class Worker extends Thread {
  private static final Object WAITS = new Object();

  /** Stands for its client. */
  private final Nodes owner;

  /** The worker that this one waits for, or null. {@code WAITS} guards it. */
  private Worker awaited;

  /** Java discards the value of a lambda for a void method, so only this shows lost outputs. */
  private boolean hasUnsentOutputs;

  Worker(Nodes owner, String name, boolean isDaemon, Runnable task) {
    super(task, "kelda-" + name);
    this.owner = owner;
    setDaemon(isDaemon);
  }

  static boolean isCurrent() {
    return currentThread() instanceof Worker;
  }

  static boolean isCurrentOf(Nodes owner) {
    return currentThread() instanceof Worker current && current.owner == owner;
  }

  /** Notes whether the current thread has created outputs since it has last sent some. */
  static void setUnsentOutputs(boolean hasSome) {
    if (currentThread() instanceof Worker current) {
      current.hasUnsentOutputs = hasSome;
    }
  }

  static boolean hasUnsentOutputs() {
    return currentThread() instanceof Worker current && current.hasUnsentOutputs;
  }

  /** Finishes a close that the current worker cannot wait for. The JVM stays alive until then. */
  static void closeLater(Runnable close) {
    var thread = new Thread(close, "kelda-close");
    thread.setDaemon(false);
    thread.start();
  }

  /** Whether a callback has called {@code System.exit} on it, which never returns. */
  boolean isExiting() {
    return Arrays.stream(getStackTrace())
        .anyMatch(it ->
            it.getClassName().equals("java.lang.Runtime") && it.getMethodName().equals("exit"));
  }

  /**
   * Runs {@code wait}, which only this worker can end. Returns false instead if that would be a
   * deadlock: this worker is the current thread, or waits for it, perhaps through others.
   */
  boolean awaitSafely(Runnable wait) {
    if (!(currentThread() instanceof Worker caller)) {
      wait.run();
      return true;
    }
    synchronized (WAITS) {
      for (Worker it = this; it != null; it = it.awaited) {
        if (it == caller) {
          return false;
        }
      }
      caller.awaited = this;
    }
    try {
      wait.run();
      return true;
    } finally {
      synchronized (WAITS) {
        caller.awaited = null;
      }
    }
  }
}
