package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.v1.GroupGap;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Runs the handler and the listeners of a member, and brings their outcomes to its session. */
final class Callbacks {
  /**
   * The program's code. Without {@code seesSignal}, the handler has no context; {@code onGap} may
   * be null.
   */
  record Code(
      Work handler,
      boolean seesSignal,
      Consumer<Gap> onGap,
      Consumer<List<Assignment>> onAssign,
      Consumer<List<Assignment>> onRevoke) {}

  /** A handler of any kind. Only a transformer has outputs. */
  interface Work {
    Optional<List<Output>> run(List<StoredRecord> records, HandlerContext context) throws Exception;

    static Work of(BatchHandler handler) {
      return (records, context) -> {
        Worker.setUnsentOutputs(false);
        handler.handle(records, context);
        if (Worker.hasUnsentOutputs()) {
          throw new UnsentOutputsException();
        }
        return Optional.empty();
      };
    }

    static Work transforming(Transformer<List<StoredRecord>> handler) {
      String advice = "a transformer has returned null: return an empty list for no outputs";
      return (records, context) ->
          Optional.of(Objects.requireNonNull(handler.transform(records, context), advice));
    }
  }

  /** No record is to blame, so it ends the member and costs no attempt. */
  private static final class UnsentOutputsException extends IllegalStateException {
    private static final long serialVersionUID = 1;

    UnsentOutputsException() {
      super("the handler has not sent its outputs: use transform, or send them on its thread");
    }
  }

  private final String group;
  private final Code code;
  private final Session session;
  private final Signal signal;
  private final BooleanSupplier isStopping;

  /** Does what must precede the start of a handler, and says whether one may start. */
  private final BooleanSupplier prepareStart;

  private final ExecutorService threads;
  private final Tracing tracing = Tracing.create();
  private final Log log = new Log(Member.class);

  /** For the member's thread. At most one for each call that runs. */
  private final Queue<Runnable> outcomes = new ConcurrentLinkedQueue<>();

  Callbacks(
      Nodes nodes,
      Code code,
      Session session,
      Signal signal,
      BooleanSupplier isStopping,
      BooleanSupplier prepareStart) {
    this.group = session.hello().getHello().getGroup();
    this.code = code;
    this.session = session;
    this.signal = signal;
    this.isStopping = isStopping;
    this.prepareStart = prepareStart;
    // The session limits the threads.
    this.threads =
        Executors.newCachedThreadPool(task -> new Worker(nodes, "handler-" + group, false, task));
  }

  void collect() {
    for (Runnable outcome = outcomes.poll(); outcome != null; outcome = outcomes.poll()) {
      outcome.run();
    }
  }

  void startListener() {
    Handovers.Change change = session.startHandover();
    if (change != null) {
      threads.execute(() -> announce(change));
    }
  }

  void startHandlers() {
    boolean isQueue = !session.isLog();
    for (Run next = session.start(Clock.now()); next != null; next = session.start(Clock.now())) {
      Run run = next;
      threads.execute(() -> work(run, isQueue));
    }
  }

  /** Asks the listener. If that throws, the gap stays for the next owner. */
  boolean accepts(GroupGap event) {
    var gap =
        new Gap(event.getTopic(), event.getPartition(), event.getFromOffset(), event.getToOffset());
    if (code.onGap() == null) {
      String fate = event.getDamaged() ? "damaged" : "deleted";
      log.warn("records were {} before {} had processed them: {}", fate, group, gap);
      return true;
    }
    Throwable error = attempt(() -> code.onGap().accept(gap));
    if (error != null) {
      session.fail(error);
    }
    return error == null;
  }

  /** After the session has stopped: waits for all calls, of which a revoke is the last. */
  void close() {
    threads.shutdown();
    try {
      threads.awaitTermination(Long.MAX_VALUE, TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      session.fail(KeldaException.interrupted(e));
    }
    collect();
    Handovers.Change last = session.startHandover();
    if (last != null) {
      announce(last);
    }
  }

  /** Two hops between threads for each record would cost more than a quick handler. */
  private void work(Run first, boolean isQueue) {
    for (Run run = first; run != null && handle(run, isQueue); run = finishAndStart(run)) {
      // As the pool does between tasks.
      Thread.interrupted();
    }
  }

  /** Takes a success, and returns the next call for this thread; null if there is none. */
  private Run finishAndStart(Run done) {
    try {
      synchronized (session) {
        session.finish(done, null);
        // An outcome that waits may end the member.
        boolean goesOn = outcomes.isEmpty() && !isStopping.getAsBoolean() && !session.isStopping();
        return goesOn && prepareStart.getAsBoolean() ? session.start(Clock.now()) : null;
      }
    } finally {
      signal.raise();
    }
  }

  /** Returns whether the handler has succeeded. It reports a failure itself. */
  private boolean handle(Run run, boolean isQueue) {
    List<StoredRecord> records = run.jobs.stream().map(Job::record).toList();
    long start = System.nanoTime();
    Throwable error = attempt(() -> tracing.process(group, records, () -> call(run, records)));
    run.nanos = System.nanoTime() - start;
    if (error == null) {
      return true;
    }
    if (error instanceof UnsentOutputsException) {
      run.hasYielded = true;
      report(() -> {
        session.fail(error);
        session.finish(run, error);
      });
      return false;
    }
    // A program that stops often closes what its handlers need, whether they see the signal or not.
    run.hasYielded =
        code.seesSignal()
            ? run.context.isStopRequested() || isStopping.getAsBoolean()
            : isQueue && isStopping.getAsBoolean();
    try {
      if (run.hasYielded) {
        log.warn("a handler of {} has stopped at {}: {}", group, run, error.toString());
      } else if (!(error instanceof NackException)) {
        log.warn("a handler of {} has failed at {}", group, run, error);
      }
    } finally {
      report(() -> session.finish(run, error));
    }
    return false;
  }

  private void call(Run run, List<StoredRecord> records) throws Exception {
    Optional<List<Output>> outputs = code.handler().run(records, run.context);
    run.outputs = outputs.map(it -> Outputs.encode(it, tracing)).orElse(null);
  }

  private void announce(Handovers.Change change) {
    var listener = change.isAssign() ? code.onAssign() : code.onRevoke();
    Throwable error = attempt(() -> listener.accept(change.partitions()));
    report(() -> session.finishHandover(change, error));
  }

  private void report(Runnable outcome) {
    outcomes.add(outcome);
    signal.raise();
  }

  private static Throwable attempt(Tracing.Work work) {
    try {
      work.run();
      return null;
    } catch (Throwable e) {
      return e;
    }
  }
}
