package io.kelda.client;

import io.kelda.v1.TableServiceGrpc;
import io.kelda.v1.WatchKeysRequest;
import io.kelda.v1.WatchKeysResponse;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Queue;

/**
 * The present values of keys, one {@link Current}, and then their changes. If it falls behind, it
 * may get only the newest change of a key.
 *
 * <p>It resumes as a {@link Reader} that follows does. One thread at a time may take events; any
 * thread may close it.
 */
public final class KeyWatch implements AutoCloseable {
  private static final int SILENCE_MS_MAX = 15_000;

  /** A {@link Change} or {@link Current}. A later version may add others. */
  public interface Event {}

  /**
   * A value or a deletion.
   *
   * @param entry its record and its revision
   */
  public record Change(KeyRecord entry) implements Event {}

  /** With the changes before this event, the watch has all that was written before it began. */
  public record Current() implements Event {}

  private final Signal signal = new Signal();
  private final WatchKeysRequest.Builder request;
  private final Outage refusal;
  private final Link<WatchKeysRequest, WatchKeysResponse> link;

  /** Those of one message. Also the lock; nobody waits while holding it. */
  private final Queue<Event> events = new ArrayDeque<>();

  private KeldaException failure;
  private boolean isCurrent;
  private boolean isClosed;

  /** When it last had no event to return. */
  private long leftAt;

  KeyWatch(Nodes nodes, WatchKeysRequest.Builder request) {
    this.request = request;
    var log = new Log(KeyWatch.class);
    String subject = "the watch of " + request.getTopic();
    refusal = new Outage(log, subject);
    var method = TableServiceGrpc.getWatchKeysMethod();
    var outage = new Outage(log, subject);
    link = new Link<>(nodes, method, request.build(), signal, nodes.patience(true), outage);
    try {
      accept(link.await(request.build()));
    } catch (KeldaException e) {
      link.close();
      throw e;
    }
  }

  /**
   * Waits for the next event.
   *
   * @return the event; null after a close
   * @throws KeldaException the watch has ended then. After DELETIONS_MISSED, discard its entries,
   *     and watch again
   */
  public Event take() {
    return next(Clock.NEVER);
  }

  /**
   * As {@link #take}, with a timeout.
   *
   * @param timeout longest wait
   * @return the event; null after the timeout or a close
   */
  public Event poll(Duration timeout) {
    return next(Clock.now() + Clock.millis(timeout));
  }

  /** Ends the stream. A thread that waits for an event gets null. */
  @Override
  public void close() {
    synchronized (events) {
      isClosed = true;
      events.clear();
      link.close();
    }
    signal.raise();
  }

  private Event next(long deadline) {
    for (boolean hasWaited = false; ; hasWaited = true) {
      long wakeAt;
      synchronized (events) {
        if (!hasWaited && !link.isOpen()) {
          link.excuse(Clock.now() - leftAt);
        }
        while (!isClosed && events.isEmpty() && receive()) {
          // A heartbeat has no events.
        }
        leftAt = Clock.now();
        if (isClosed || !events.isEmpty() || leftAt >= deadline) {
          return events.poll();
        }
        wakeAt = link.call().wakeAt();
      }
      signal.await(Math.min(wakeAt, deadline));
    }
  }

  /** Returns whether something has happened. */
  private boolean receive() {
    if (failure != null) {
      throw failure;
    }
    try {
      WatchKeysResponse response = link.poll();
      if (response == null) {
        return false;
      }
      accept(response);
    } catch (KeldaException error) {
      resume(error);
    }
    return true;
  }

  private void resume(KeldaException error) {
    try {
      if (!link.outlast(request.build(), error, refusal)) {
        link.reopen(request.build(), error);
      }
    } catch (KeldaException e) {
      failure = e;
    }
  }

  private void accept(WatchKeysResponse response) {
    link.call().expectHeartbeats(SILENCE_MS_MAX);
    refusal.end();
    request.setResumeToken(response.getResumeToken());
    for (var entry : response.getEntriesList()) {
      events.add(new Change(new KeyRecord(request.getTopic(), entry)));
    }
    if (response.getCurrent() && !isCurrent) {
      isCurrent = true;
      events.add(new Current());
    }
  }
}
