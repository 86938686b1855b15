package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.SubscribeHello;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Commits the outputs of a member together with their input. The lock of the session guards it.
 *
 * <p>One transaction is under way at a time, which keeps the order of a partition, and lets the
 * next one fill. It needs no idempotency key: the broker refuses input that is already settled.
 */
final class Committer {
  /** After a call that has failed with all its retries. */
  private static final long PAUSE_MS = 1_000;

  /** The input is no longer this member's. That lasts, so later runs of its partition fail too. */
  private static final Set<ErrorReason> LOST =
      Set.of(
          ErrorReason.ERROR_REASON_LEASE_LOST,
          ErrorReason.ERROR_REASON_STALE_EPOCH,
          ErrorReason.ERROR_REASON_SESSION_ENDED,
          ErrorReason.ERROR_REASON_MEMBER_FENCED,
          ErrorReason.ERROR_REASON_UNKNOWN_GROUP);

  /** No record is to blame for these. */
  private static final Set<Status.Code> FATAL =
      Set.of(Status.Code.PERMISSION_DENIED, Status.Code.UNAUTHENTICATED, Status.Code.UNIMPLEMENTED);

  private final String group;
  private final Nodes nodes;
  private final Session session;
  private final Signal signal;
  private final boolean outlastsRefusals;
  private final ExecutorService threads;
  private final Log log = new Log(Member.class);

  private int runsMax = Results.RECORDS;

  /** When the next transaction may start; NEVER while one is under way. */
  private long startAt;

  Committer(Nodes nodes, Session session, Signal signal, boolean outlastsRefusals) {
    this.group = session.hello().getHello().getGroup();
    this.nodes = nodes;
    this.session = session;
    this.signal = signal;
    this.outlastsRefusals = outlastsRefusals;
    this.threads =
        Executors.newCachedThreadPool(task -> new Worker(nodes, "commit-" + group, true, task));
  }

  /** When {@link #start} has something to do. */
  long wakeAt() {
    return session.results().isEmpty() ? Clock.NEVER : startAt;
  }

  void start(long now) {
    if (now >= wakeAt()) {
      startAt = Clock.NEVER;
      SubscribeHello hello = session.hello().getHello();
      List<Run> runs = session.results().oldest(runsMax);
      threads.execute(() -> commit(hello, runs));
    }
  }

  /** The member has ended, so nothing waits for a result. */
  void close() {
    synchronized (session) {
      session.abandonResults();
      threads.shutdownNow();
    }
  }

  private void commit(SubscribeHello hello, List<Run> runs) {
    Runnable outcome = () -> succeed(runs.size());
    try {
      var outputs = runs.stream().flatMap(run -> run.outputs.stream()).toList();
      Tracing.orUntraced(
          sent -> Transaction.transact(new Admin(nodes), Results.request(hello, runs, sent)),
          outputs,
          // Halving comes first, so that the other runs keep their traces.
          () -> runs.size() == 1 ? Outputs.untraced(outputs) : outputs);
    } catch (KeldaException e) {
      outcome = () -> refuse(runs, e);
    } catch (RuntimeException | Error e) {
      outcome = () -> fail(e);
    }
    synchronized (session) {
      if (!threads.isShutdown()) {
        startAt = 0;
        outcome.run();
      }
    }
    signal.raise();
  }

  private void succeed(int count) {
    runsMax = Math.min(2 * runsMax, Results.RECORDS);
    session.transacted(count);
  }

  private void refuse(List<Run> runs, KeldaException error) {
    boolean mayPass = error.isRetryable() || (outlastsRefusals && nodes.outlasts(error));
    if (mayPass && !session.isStopping()) {
      log.warn("outputs of {} wait for their commit: {}", group, error.toString());
      startAt = Clock.now() + PAUSE_MS;
    } else if (mayPass || FATAL.contains(error.code())) {
      fail(error);
    } else if (runs.size() > 1) {
      // Halving finds the run at fault, and a size that fits.
      runsMax = runs.size() / 2;
    } else if (error.reason() == ErrorReason.ERROR_REASON_ALREADY_SETTLED) {
      session.transacted(1);
    } else {
      log.warn("outputs of {} were refused at {}: {}", group, runs.get(0), error.toString());
      if (LOST.contains(error.reason())) {
        session.releaseResult();
      } else if (session.isLog()) {
        fail(error);
      } else {
        session.nackResult(error);
      }
    }
  }

  private void fail(Throwable error) {
    session.fail(error);
    session.abandonResults();
  }
}
