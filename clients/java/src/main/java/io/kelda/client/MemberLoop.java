package io.kelda.client;

import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GroupThrottle;
import io.kelda.v1.MemberHeartbeat;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import io.kelda.v1.SubscribeWelcome;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The thread behind a member: joins its session, its stream and its handlers. A handler takes its
 * next job itself, so the lock of the session guards the session and the link while handlers run.
 */
final class MemberLoop {
  private static final SubscribeRequest HEARTBEAT =
      SubscribeRequest.newBuilder().setHeartbeat(MemberHeartbeat.getDefaultInstance()).build();

  /** The wait to leave on a stream that is not known to work, such as one without a welcome. */
  private static final long DOUBTFUL_LEAVE_MS = 1_000;

  /** How long a member that has stopped tries to get a stream on which it can leave. */
  private static final long LAST_RESUME_MS = 3_000;

  private static final long DEFAULT_SESSION_MS = 10_000;

  private final String group;
  private final Nodes nodes;
  private final long sessionTimeout;
  private final Session session;
  private final Callbacks callbacks;
  private final Committer committer;
  private final Log log = new Log(Member.class);
  private final Signal signal = new Signal();
  private final Link<SubscribeRequest, SubscribeResponse> link;
  private final Outage refusal;
  private final Overrides overrides;
  private final Thread topicCheck;

  private volatile boolean isStopping;
  private SubscribeWelcome welcome;
  private long heartbeatAt;
  private long tickedAt;

  /** When the broker may have ended the session, unless a message comes. */
  private long lostAt = Clock.NEVER;

  private boolean isInDoubt;

  /** When an outage is logged again; 0 without one. */
  private long outageWarningAt;

  /** By the reason and the stall of a throttle, which the broker repeats with each heartbeat. */
  private final Map<List<Integer>, Reminder> throttles = new HashMap<>();

  /** When a member that has stopped no longer waits for its confirms. */
  private long giveUpAt = Clock.NEVER;

  MemberLoop(Nodes nodes, Session session, Callbacks.Code code, long reconnectTimeout) {
    var hello = session.hello().getHello();
    this.group = hello.getGroup();
    this.nodes = nodes;
    this.refusal = new Outage(log, "a member of " + group);
    this.overrides = new Overrides(log, group);
    this.sessionTimeout =
        hello.getSessionTimeoutMs() == 0 ? DEFAULT_SESSION_MS : hello.getSessionTimeoutMs();
    this.session = session;
    this.callbacks =
        new Callbacks(nodes, code, session, signal, () -> isStopping, this::prepareStart);
    this.committer = new Committer(nodes, session, signal, reconnectTimeout == Clock.NEVER);
    this.topicCheck = new Worker(nodes, "topics-" + group, true, new MissingTopics(nodes, hello));
    boolean isElastic = !nodes.hasOwnTimeout() && reconnectTimeout == Clock.NEVER;
    this.link = subscribe(new Patience(nodes.timeout(), reconnectTimeout, Clock.now(), isElastic));
  }

  void stop() {
    isStopping = true;
    signal.raise();
  }

  /** Runs until the member has ended, and no handler runs. Returns its error, or null. */
  Throwable run() {
    try {
      topicCheck.start();
      while (true) {
        long wakeAt;
        synchronized (session) {
          step();
          if (session.isFinished() || Clock.now() >= confirmDeadline()) {
            break;
          }
          wakeAt = wakeAt();
        }
        signal.await(wakeAt);
      }
      if (!session.isFinished()) {
        session.fail(
            KeldaException.timeout(
                "the last outcomes have no confirm; their records may come again"));
      }
      leave();
    } catch (RuntimeException | Error e) {
      synchronized (session) {
        session.fail(e);
      }
    } finally {
      link.close();
      topicCheck.interrupt();
    }
    committer.close();
    callbacks.close();
    return session.failure();
  }

  private long wakeAt() {
    long due =
        Math.min(
            Math.min(confirmDeadline(), isInDoubt ? Clock.NEVER : lostAt),
            link.isOpen() ? heartbeatAt : Clock.NEVER);
    due = Math.min(due, committer.wakeAt());
    return Math.min(due, Math.min(session.wakeAt(), link.call().wakeAt()));
  }

  /** The last confirms may wait behind records, so the default timeout counts from their bytes. */
  private long confirmDeadline() {
    if (giveUpAt == Clock.NEVER || nodes.hasOwnTimeout()) {
      return giveUpAt;
    }
    long afterTransfer = nodes.movedAt() + nodes.timeout();
    return Math.clamp(afterTransfer, giveUpAt, giveUpAt + Traffic.TRANSFER_MS_MAX);
  }

  private Link<SubscribeRequest, SubscribeResponse> subscribe(Patience patience) {
    return new Link<>(
        nodes, ConsumeServiceGrpc.getSubscribeMethod(), session.hello(), signal, patience, null);
  }

  /** Otherwise its partitions and leases would wait for the session timeout. */
  private void leave() {
    boolean isWorking = link.isOpen() && session.isFinished();
    long wait = isWorking ? welcome.getSilenceMsMax() : DOUBTFUL_LEAVE_MS;
    if ((link.call().wasSent() && link.call().finish(wait)) || welcome == null) {
      return;
    }
    link.close();
    try (var last = subscribe(new Patience(LAST_RESUME_MS, Clock.now()))) {
      last.await(session.hello());
      last.call().finish(LAST_RESUME_MS);
    } catch (KeldaException e) {
      log.warn("a member could not leave {}, so its session runs out: {}", group, e.toString());
    }
  }

  /** Does all that needs no waiting. */
  private void step() {
    callbacks.collect();
    for (SubscribeResponse event = receive(); event != null; event = receive()) {
      log(event);
      lostAt = Clock.now() + sessionTimeout;
      if (!event.hasGap() || callbacks.accepts(event.getGap())) {
        session.take(event, Clock.now());
      }
    }
    if (isStopping) {
      session.stop();
    }
    if (session.needsReplay() && link.isOpen()) {
      link.reopen(session.hello(), KeldaException.timeout("a handler gave its records up"));
    }
    callbacks.startListener();
    tick();
    committer.start(Clock.now());
    if (isAlive()) {
      callbacks.startHandlers();
      send(Clock.now());
    }
    if (link.isOpen()) {
      lostAt = Math.max(lostAt, link.call().aliveAt() + sessionTimeout);
    }
    isInDoubt = Clock.now() >= lostAt;
    if (isInDoubt) {
      session.requestStop();
    }
  }

  /** Does what must precede the start of a handler, and returns whether one may start. */
  private boolean prepareStart() {
    callbacks.startListener();
    // A tick looks at all handlers, and each event has had one.
    if (Clock.now() > tickedAt) {
      tick();
    }
    return isAlive();
  }

  private void tick() {
    tickedAt = Clock.now();
    if (session.isLeaving()) {
      giveUpAt = Math.min(giveUpAt, Clock.now() + nodes.timeout());
    }
    for (Run run : session.tick(tickedAt)) {
      log.warn(
          "a handler of {} has passed the extension limit at {}, so its lease runs out",
          group,
          run);
    }
  }

  /** Without a live stream, another member may own the records by now. */
  private boolean isAlive() {
    return link.isOpen() && link.call().isAlive(Clock.now());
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
      // An older broker refuses its topics after an operator has changed the consumer group's.
      boolean isMismatch = !wasOpen && error.reason() == ErrorReason.ERROR_REASON_GROUP_MISMATCH;
      if (isMismatch && welcome != null && session.forgetTopics()) {
        link.amend(session.hello());
        return null;
      }
      if (link.outlast(session.hello(), error, refusal)) {
        return null;
      }
      link.reopen(session.hello(), error);
      if (Clock.now() >= outageWarningAt) {
        outageWarningAt = Clock.now() + Outage.REMINDER_MS;
        log.warn("a member of {} has no stream, and keeps trying: {}", group, error.toString());
      }
      return null;
    }
    if (event != null && !wasOpen) {
      // An operator may change the filter later, so only the first welcome must have it.
      boolean needsFilter = welcome == null && !session.hello().getHello().getFilter().isEmpty();
      if (needsFilter && !knowsFilters(event.getWelcome())) {
        throw KeldaException.ignored("filter");
      }
      welcome = event.getWelcome();
      if (welcome.getHeartbeatIntervalMs() < 1 || welcome.getSilenceMsMax() < 1) {
        throw KeldaException.protocol("a subscribe stream did not begin with a welcome");
      }
      link.call().expectHeartbeats(welcome.getSilenceMsMax());
    }
    return event;
  }

  private static boolean knowsFilters(SubscribeWelcome welcome) {
    return !welcome.getFilter().isEmpty()
        || welcome.getOverridesList().stream().anyMatch(it -> it.getSetting().equals("filter"));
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

  private void log(SubscribeResponse event) {
    if (event.hasWelcome()) {
      String verb = welcome.getResumed() ? "resumed" : "joined";
      if (outageWarningAt == 0) {
        log.info("{} has {} the consumer group {}", welcome.getMemberId(), verb, group);
      } else {
        log.warn(
            "{} has {} the consumer group {} after an outage", welcome.getMemberId(), verb, group);
      }
      outageWarningAt = 0;
      refusal.end();
      overrides.tell(welcome.getOverridesList());
    } else if (event.hasThrottled()) {
      log(event.getThrottled());
    } else if (event.getConfirm().getOutcome().hasError()) {
      String message = event.getConfirm().getOutcome().getError().getMessage();
      log.warn("records of {} may be delivered again: {}", group, message);
    }
  }

  private void log(GroupThrottle throttle) {
    Reminder reminder =
        throttles.computeIfAbsent(
            List.of(throttle.getReasonValue(), throttle.getStallValue()),
            cause -> new Reminder(Throttling.REMINDER_MS));
    String format =
        throttle.getStallValue() == 0
            ? "records of {} are held back: {}"
            : "consumer group {} is stalled: {}";
    if (reminder.isDue(Clock.now())) {
      log.warn(format, group, throttle.getMessage());
    } else {
      log.debug(format, group, throttle.getMessage());
    }
  }
}
