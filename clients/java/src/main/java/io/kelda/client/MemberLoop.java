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

  private record Outcome(Job job, Throwable error) {}

  private final String group;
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

  MemberLoop(
      Nodes nodes,
      Session session,
      Handler handler,
      Consumer<Gap> onGap,
      ExecutorService handlers) {
    this.group = session.hello().getHello().getGroup();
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
    Throwable failure;
    try (link) {
      for (step(); !session.isFinished(); step()) {
        long due = link.isOpen() ? heartbeatAt : Clock.NEVER;
        signal.await(Math.min(due, Math.min(session.wakeAt(), link.call().wakeAt())));
      }
      if (link.isOpen()) {
        // If this fails, the session timeout removes the member.
        link.call().finish(welcome.getSilenceMsMax());
      }
      failure = session.failure();
    } catch (RuntimeException | Error e) {
      failure = e;
    }
    handlers.shutdown();
    try {
      handlers.awaitTermination(Long.MAX_VALUE, TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      return KeldaException.interrupted(e);
    }
    return failure;
  }

  /** Does all that needs no waiting. */
  private void step() {
    for (Outcome it = outcomes.poll(); it != null; it = outcomes.poll()) {
      session.finish(it.job(), it.error());
    }
    for (SubscribeResponse event = receive(); event != null; event = receive()) {
      report(event);
      session.take(event, Clock.now());
    }
    if (isStopping) {
      session.stop();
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
            LOG.warn("a handler of {} has failed at {}", group, job.record(), e);
            error = e;
          }
          outcomes.add(new Outcome(job, error));
          signal.raise();
        });
  }

  private void report(SubscribeResponse event) {
    if (event.hasWelcome()) {
      String verb = welcome.getResumed() ? "resumed" : "joined";
      LOG.info("{} has {} the consumer group {}", welcome.getMemberId(), verb, group);
    } else if (event.hasGap()) {
      GroupGap gap = event.getGap();
      onGap.accept(
          new Gap(gap.getTopic(), gap.getPartition(), gap.getFromOffset(), gap.getToOffset()));
    } else if (event.hasThrottled()) {
      LOG.debug("records of {} are held back: {}", group, event.getThrottled().getMessage());
    } else if (event.getConfirm().getOutcome().hasError()) {
      String message = event.getConfirm().getOutcome().getError().getMessage();
      LOG.warn("records of {} may be delivered again: {}", group, message);
    }
  }
}
