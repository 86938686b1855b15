package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.GroupGap;
import io.kelda.v1.MemberHeartbeat;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import io.kelda.v1.SubscribeWelcome;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The thread behind a member: joins its session, its stream and its handlers. */
final class MemberLoop {
  private static final Logger LOG = LoggerFactory.getLogger(Member.class);
  private static final SubscribeRequest HEARTBEAT =
      SubscribeRequest.newBuilder().setHeartbeat(MemberHeartbeat.getDefaultInstance()).build();

  /** The wait to leave on a stream that is not known to work, such as one without a welcome. */
  private static final long DOUBTFUL_LEAVE_MS = 1_000;

  private record Outcome(Job job, Throwable error) {}

  private final String group;
  private final long timeout;
  private final Session session;
  private final Handler handler;
  private final Consumer<Gap> onGap;
  private final ExecutorService handlers;
  private final Tracing tracing = Tracing.create();
  private final Signal signal = new Signal();
  private final Link<SubscribeRequest, SubscribeResponse> link;

  /** At most one for each running job. */
  private final Queue<Outcome> outcomes = new ConcurrentLinkedQueue<>();

  private volatile boolean isStopping;
  private SubscribeWelcome welcome;
  private long heartbeatAt;

  /** When a member that has stopped no longer waits for its confirms. */
  private long giveUpAt = Clock.NEVER;

  MemberLoop(
      Nodes nodes,
      Session session,
      Handler handler,
      Consumer<Gap> onGap,
      ExecutorService handlers) {
    this.group = session.hello().getHello().getGroup();
    this.timeout = nodes.timeout();
    this.session = session;
    this.handler = handler;
    this.onGap = onGap;
    this.handlers = handlers;
    this.link = new Link<>(nodes, ConsumeServiceGrpc.getSubscribeMethod(), session.hello(), signal);
  }

  void stop() {
    isStopping = true;
    signal.raise();
  }

  /** Runs until the member has ended, and no handler runs. Returns its error, or null. */
  Throwable run() {
    try (link) {
      for (step(); !session.isFinished() && Clock.now() < giveUpAt; step()) {
        long due = Math.min(giveUpAt, link.isOpen() ? heartbeatAt : Clock.NEVER);
        signal.await(Math.min(due, Math.min(session.wakeAt(), link.call().wakeAt())));
      }
      if (!session.isFinished()) {
        session.fail(
            KeldaException.timeout(
                "the last outcomes have no confirm; their records may come again"));
      }
      if (link.call().wasSent()) {
        // If this fails, the session timeout removes the member.
        boolean isWorking = link.isOpen() && session.isFinished();
        link.call().finish(isWorking ? welcome.getSilenceMsMax() : DOUBTFUL_LEAVE_MS);
      }
    } catch (RuntimeException | Error e) {
      session.fail(e);
    }
    handlers.shutdown();
    try {
      handlers.awaitTermination(Long.MAX_VALUE, TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      return KeldaException.interrupted(e);
    }
    return session.failure();
  }

  /** Does all that needs no waiting. */
  private void step() {
    for (Outcome it = outcomes.poll(); it != null; it = outcomes.poll()) {
      session.finish(it.job(), it.error());
    }
    for (SubscribeResponse event = receive(); event != null; event = receive()) {
      log(event);
      if (!event.hasGap() || accepts(event.getGap())) {
        session.take(event, Clock.now());
      }
    }
    if (isStopping) {
      session.stop();
    }
    if (session.isLeaving()) {
      giveUpAt = Math.min(giveUpAt, Clock.now() + timeout);
    }
    session.tick(Clock.now());
    // Without a live stream, another member may own the records by now.
    if (link.isOpen() && link.call().isAlive(Clock.now())) {
      for (Job job = session.start(); job != null; job = session.start()) {
        execute(job);
      }
      send(Clock.now());
    }
  }

  private SubscribeResponse receive() {
    boolean wasOpen = link.isOpen();
    SubscribeResponse event;
    try {
      if (wasOpen) {
        // If this process was frozen, the messages that wait are stale.
        link.call().requireAlive(Clock.now());
      }
      event = link.poll();
    } catch (KeldaException error) {
      link.reopen(session.hello(), error);
      if (wasOpen) {
        LOG.info("a member of {} resumes after {}", group, error.toString());
      }
      return null;
    }
    if (event != null && !wasOpen) {
      welcome = event.getWelcome();
      if (welcome.getHeartbeatIntervalMs() < 1 || welcome.getSilenceMsMax() < 1) {
        throw KeldaException.protocol("a subscribe stream did not begin with a welcome");
      }
      link.call().expectHeartbeats(welcome.getSilenceMsMax());
    }
    return event;
  }

  private void send(long now) {
    boolean hasSent = false;
    for (var message = session.message(); message != null; message = session.message()) {
      link.call().send(message);
      hasSent = true;
    }
    if (hasSent || now >= heartbeatAt) {
      if (!hasSent && link.call().isReady()) {
        link.call().send(HEARTBEAT);
      }
      // Early, because timers fire late.
      heartbeatAt = now + welcome.getHeartbeatIntervalMs() / 2 + 1;
    }
  }

  private void execute(Job job) {
    handlers.execute(
        () -> {
          Throwable error = null;
          try {
            tracing.process(group, job.record(), handler);
          } catch (Throwable e) {
            error = e;
            LOG.warn("a handler of {} has failed at {}", group, job.record(), e);
          } finally {
            outcomes.add(new Outcome(job, error));
            signal.raise();
          }
        });
  }

  /** Asks the listener. If that throws, the gap stays for the next owner. */
  private boolean accepts(GroupGap gap) {
    try {
      onGap.accept(
          new Gap(gap.getTopic(), gap.getPartition(), gap.getFromOffset(), gap.getToOffset()));
      return true;
    } catch (RuntimeException e) {
      session.fail(e);
      return false;
    }
  }

  private void log(SubscribeResponse event) {
    if (event.hasWelcome()) {
      String verb = welcome.getResumed() ? "resumed" : "joined";
      LOG.info("{} has {} the consumer group {}", welcome.getMemberId(), verb, group);
    } else if (event.hasThrottled()) {
      LOG.debug("records of {} are held back: {}", group, event.getThrottled().getMessage());
    } else if (event.getConfirm().getOutcome().hasError()) {
      String message = event.getConfirm().getOutcome().getError().getMessage();
      LOG.warn("records of {} may be delivered again: {}", group, message);
    }
  }
}
