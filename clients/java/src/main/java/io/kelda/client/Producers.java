package io.kelda.client;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The open producers of a client. A shutdown hook flushes them if the client is not closed. */
final class Producers {
  /** A flush at the exit is announced after so long, since a SIGKILL may follow. */
  private static final long QUIET_MS = 1_000;

  private final Set<Producer> open = ConcurrentHashMap.newKeySet();
  private final Unseen unseen;
  private Thread hook;

  Producers(Unseen unseen) {
    this.unseen = unseen;
  }

  synchronized void add(Producer producer) {
    open.add(producer);
    if (hook == null) {
      hook = new Thread(this::flushAtExit, "kelda-exit");
      Hooks.add(hook);
    }
  }

  void remove(Producer producer) {
    open.remove(producer);
  }

  /** Closes all at the same time, and returns their errors. */
  List<KeldaException> close() {
    var errors = new ArrayList<KeldaException>();
    long start = Clock.now();
    open.forEach(Producer::hurry);
    open.forEach(it -> it.closeBy(it.closeDeadline(start), errors));
    synchronized (this) {
      if (hook != null) {
        Hooks.remove(hook);
      }
    }
    return errors;
  }

  /**
   * Closes nothing, since other hooks may still send, and prints, since they may have stopped the
   * log. Only a halt could change the exit status, and that would cut them short.
   */
  private void flushAtExit() {
    long start = Clock.now();
    open.forEach(Producer::hurry);
    for (Producer it : open) {
      long left = it.flushAtExit(() -> start + QUIET_MS);
      if (left > 0) {
        print("the exit waits for " + left + " records for " + it.topic());
      }
    }
    for (Producer it : open) {
      long left = it.flushAtExit(it.closeDeadline(start));
      if (left > 0) {
        print(left + " records for " + it.topic() + " have no ack at the exit, and may be lost");
      }
    }
    unseen.peek().forEach(error -> print(error.getMessage()));
  }

  private static void print(String line) {
    System.err.println("kelda: " + line);
  }
}
