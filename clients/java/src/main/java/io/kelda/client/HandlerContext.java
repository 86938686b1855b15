package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.v1.RedeliveryCause;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * The epoch and the stop signal of one call of a handler.
 *
 * <p>The signal fires when the member stops, when the partition is revoked, when the partition or a
 * lease may be lost, and at the extension limit. It does not interrupt the thread. A handler that
 * gives up must throw, since to return means that the work is done. That does not end the member,
 * and costs no attempt unless the lease or the extension limit has run out.
 */
public final class HandlerContext {
  private final List<Job> jobs;
  private final CountDownLatch stop = new CountDownLatch(1);
  private final CompletableFuture<Void> stopRequested = new CompletableFuture<>();

  HandlerContext(List<Job> jobs) {
    this.jobs = jobs;
  }

  /**
   * {@return in LOG mode the epoch in which the member owns the partition; in a queue 0} Each later
   * owner has a higher one, so it can serve as a fencing token.
   */
  public long epoch() {
    return jobs.get(0).epoch();
  }

  /**
   * {@return why a queue delivers a record again; UNSPECIFIED for a first delivery}
   *
   * @param record one of this call
   */
  public RedeliveryCause lastCause(StoredRecord record) {
    return jobs.stream()
        .filter(job -> job.record() == record)
        .findFirst()
        .orElseThrow(() -> new IllegalArgumentException(record + " is not a record of this call"))
        .cause();
  }

  /** {@return whether the signal has fired} */
  public boolean isStopRequested() {
    return stop.getCount() == 0;
  }

  /**
   * Waits for the signal.
   *
   * @param timeout longest wait
   * @return whether it has fired
   */
  public boolean awaitStop(Duration timeout) {
    try {
      return stop.await(Clock.millis(timeout), TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      throw KeldaException.interrupted(e);
    }
  }

  /**
   * {@return the signal as a future} Its callbacks run on the member's own thread, and must not
   * block.
   */
  public CompletableFuture<Void> stopRequested() {
    return stopRequested;
  }

  void requestStop() {
    stop.countDown();
    stopRequested.complete(null);
  }
}
