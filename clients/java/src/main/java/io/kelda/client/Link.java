package io.kelda.client;

import io.grpc.MethodDescriptor;
import java.util.function.Predicate;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** One attempt after another: opens the next when one fails, for as long as patience lasts. */
final class Link<Q, R> implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Link.class);

  /** Each refused attempt costs the broker a line in its audit log. */
  private static final long REFUSAL_PAUSE_MS = 1_000;

  private final Nodes nodes;
  private final MethodDescriptor<Q, R> method;
  private final Signal signal;
  private final Patience patience;
  private final Predicate<KeldaException> isSafe;

  /** Null if the owner logs its outages by itself. */
  private final Outage outage;

  private final long bornAt = Clock.now();
  private boolean hasOpened;
  private Call<Q, R> call;
  private boolean isOpen;
  private boolean isInDoubt;

  /** For a call that is idempotent, or the first stream of a producer. */
  Link(Nodes nodes, MethodDescriptor<Q, R> method, Q first, Signal signal) {
    this(nodes, method, first, signal, (Predicate<KeldaException>) null);
  }

  /** For a call that is repeated only after errors that are safe. */
  Link(
      Nodes nodes,
      MethodDescriptor<Q, R> method,
      Q first,
      Signal signal,
      Predicate<KeldaException> isSafe) {
    this(nodes, method, first, signal, nodes.patience(false), nodes.outageOf(method), isSafe);
  }

  /** For one stream after another. Without an outage, it logs no warnings. */
  Link(
      Nodes nodes,
      MethodDescriptor<Q, R> method,
      Q first,
      Signal signal,
      Patience patience,
      Outage outage) {
    this(nodes, method, first, signal, patience, outage, null);
  }

  private Link(
      Nodes nodes,
      MethodDescriptor<Q, R> method,
      Q first,
      Signal signal,
      Patience patience,
      Outage outage,
      Predicate<KeldaException> isSafe) {
    this.isSafe = isSafe;
    this.nodes = nodes;
    this.method = method;
    this.signal = signal;
    this.patience = patience;
    this.outage = outage;
    prepare(first, 0);
  }

  /** The present attempt. */
  Call<Q, R> call() {
    return call;
  }

  /** Whether the present attempt has had its first answer. */
  boolean isOpen() {
    return isOpen;
  }

  /** Whether an attempt before the present one may have had an effect. */
  boolean isInDoubt() {
    return isInDoubt;
  }

  /** As {@link Call#poll}. After an error, the owner reopens or closes. */
  R poll() {
    R message = call.poll();
    // A later stream proves itself only by a further message.
    if (message != null && outage != null && (isOpen || !hasOpened)) {
      outage.end();
    }
    if (message != null && isOpen) {
      patience.progressed();
    } else if (message != null) {
      isOpen = true;
      hasOpened = true;
      patience.opened();
    }
    return message;
  }

  /** As {@link Patience#excuse}, while it is not open. */
  void excuse(long idle) {
    patience.excuse(idle);
    call.postpone(patience.deadline());
  }

  /** Waits for the next answer, with as many attempts as it takes. */
  R await(Q first) {
    while (true) {
      try {
        R message = poll();
        if (message != null) {
          return message;
        }
      } catch (KeldaException error) {
        reopen(first, error);
      }
      signal.await(call.wakeAt());
    }
  }

  /**
   * Cancels the present attempt, and prepares the next.
   *
   * @throws KeldaException if the error is final, or the time is up
   */
  void reopen(Q first, KeldaException error) {
    call.close();
    isOpen = false;
    boolean isHarmless = isSafe == null || !call.wasSent() || isSafe.test(error);
    long now = Clock.now();
    long startAt = patience.retryAt(error, isHarmless && call.mayRepeat(error), now);
    isInDoubt |= call.wasSent() && !Admin.hadNoEffect(error);
    if (outage != null) {
      outage.fail(error, hasOpened ? call.waitedSince(error, now) : bornAt, now);
    }
    LOG.debug("repeating {} after {}", method.getBareMethodName(), error.toString());
    prepare(first, startAt);
  }

  /**
   * If the stream waits for the end of this refusal, tells {@code refusal}, and prepares the next
   * attempt. Returns whether it does.
   */
  boolean outlast(Q first, KeldaException error, Outage refusal) {
    if (!patience.isEndless() || !nodes.outlasts(error) || call.mayRepeat(error)) {
      return false;
    }
    call.close();
    isOpen = false;
    refusal.refuse(error, Clock.now());
    prepare(first, patience.startOver(Clock.now() + REFUSAL_PAUSE_MS));
    return true;
  }

  /** After a final error: prepares a new series of attempts, which the next poll begins. */
  void startOver(Q first) {
    call.close();
    isOpen = false;
    prepare(first, patience.startOver(Clock.now()));
  }

  /** Begins the next attempt at once, with another message than the one that was refused. */
  void amend(Q first) {
    call.close();
    prepare(first, 0);
  }

  @Override
  public void close() {
    call.close();
  }

  private void prepare(Q first, long startAt) {
    call = new Call<>(nodes, method, first, signal, startAt, patience.deadline());
    if (patience.isElastic()) {
      call.spareTransfers();
    }
    if (isSafe != null) {
      call.commit();
    }
  }
}
