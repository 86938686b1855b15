package io.kelda.client;

import io.kelda.v1.Boundary;
import io.kelda.v1.GroupMode;
import io.kelda.v1.SubscribeHello;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * A member of a consumer group, which gives records to a {@link Handler}.
 *
 * <p>It sends heartbeats, extends the leases of its records for as long as their handlers run, and
 * gives up a revoked partition after its running handler. When its stream breaks or falls silent,
 * it resumes at another node, for as long as the client's timeout allows. Delivery is at least
 * once. Its threads keep the JVM alive until it has ended.
 */
public final class Member implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Member.class);

  private final String group;
  private final MemberLoop loop;
  private final CountDownLatch hasEnded = new CountDownLatch(1);
  private final CompletableFuture<Void> ended = new CompletableFuture<>();

  /** Its error, or null. Set before {@code hasEnded}. */
  private Throwable failure;

  /** How the members of a consumer group share records. The first member decides. */
  public enum Mode {
    /** Each partition has one owner, which handles its records in order. */
    LOG(GroupMode.GROUP_MODE_LOG),
    /** Any member gets any record. One that fails comes again, or becomes a dead letter. */
    QUEUE(GroupMode.GROUP_MODE_QUEUE),
    /** As QUEUE, but the records of one key come in order, one at a time. */
    QUEUE_BY_KEY(GroupMode.GROUP_MODE_QUEUE_BY_KEY);

    private final GroupMode wire;

    Mode(GroupMode wire) {
      this.wire = wire;
    }
  }

  private Member(Builder settings, Handler handler) {
    group = settings.hello.getGroup();
    var session = new Session(settings.hello.build(), settings.concurrency);
    // The session limits the threads.
    var handlers =
        Executors.newCachedThreadPool(
            task -> new Worker(settings.nodes, "handler-" + group, false, task));
    loop = new MemberLoop(settings.nodes, session, handler, settings.onGap, handlers);
  }

  /**
   * {@return a future that completes when the member has ended and no handler runs} It fails with a
   * {@link KeldaException} such as GROUP_MISMATCH, with the exception of the listener for gaps, or
   * in LOG mode with that of a handler.
   */
  public CompletableFuture<Void> ended() {
    return ended;
  }

  /** Begins what {@link #close} does, and returns at once. */
  public void stop() {
    loop.stop();
  }

  /**
   * Starts no more handlers, waits for those that run and for the broker to confirm their outcomes,
   * and leaves the consumer group. In a handler or a callback it only stops, since the member may
   * be waiting for that thread. Errors go to {@link #ended}; DEADLINE_EXCEEDED if the confirms did
   * not come within the client's timeout.
   */
  @Override
  public void close() {
    if (Worker.isCurrent()) {
      stop();
    } else {
      stopAndAwait();
    }
  }

  void stopAndAwait() {
    stop();
    try {
      hasEnded.await();
    } catch (InterruptedException e) {
      throw KeldaException.interrupted(e);
    }
    announceEnd();
  }

  private void run(Set<Member> siblings) {
    failure = loop.run();
    siblings.remove(this);
    if (failure != null) {
      LOG.error("a member of {} has ended: {}", group, failure.toString());
    }
    // First, because a callback may wait for a close: System.exit does, through a shutdown hook.
    hasEnded.countDown();
    announceEnd();
  }

  private void announceEnd() {
    if (failure == null) {
      ended.complete(null);
    } else {
      ended.completeExceptionally(failure);
    }
  }

  /** Settings of a member. Those of a queue change the consumer group, for all its members. */
  public static final class Builder {
    private final Nodes nodes;
    private final Set<Member> siblings;
    private final SubscribeHello.Builder hello = SubscribeHello.newBuilder();
    private int concurrency = 1;
    private Consumer<Gap> onGap = gap -> LOG.warn("records were deleted unprocessed: {}", gap);

    Builder(Nodes nodes, Set<Member> siblings, String group, List<String> topics) {
      this.nodes = nodes;
      this.siblings = siblings;
      hello.setGroup(group).setClientVersion(Client.VERSION);
      if (!topics.isEmpty()) {
        hello.getTopicsBuilder().addAllNames(topics);
      }
    }

    /**
     * Sets the mode.
     *
     * @param mode by default that of the consumer group, and LOG for a new one
     * @return this builder
     */
    public Builder mode(Mode mode) {
      hello.setMode(mode.wire);
      return this;
    }

    /**
     * Limits the handlers that run at a time. Each has a thread.
     *
     * @param handlers by default 1
     * @return this builder
     */
    public Builder concurrency(int handlers) {
      if (handlers < 1) {
        throw new IllegalArgumentException("the concurrency must be at least 1");
      }
      concurrency = handlers;
      return this;
    }

    /**
     * Lets a new consumer group start after the newest records, instead of at the earliest.
     *
     * @return this builder
     */
    public Builder fromLatest() {
      hello.getStartBuilder().setBoundary(Boundary.BOUNDARY_LATEST);
      return this;
    }

    /**
     * Makes the member static: it keeps its partitions over a restart within the session timeout.
     *
     * @param id unique to this process; a later member with it ends this one with MEMBER_FENCED
     * @return this builder
     */
    public Builder instanceId(String id) {
      hello.setInstanceId(id);
      return this;
    }

    /**
     * Sets how long the member keeps its partitions and leases after its last sign of life.
     *
     * @param timeout 1 s to 1 hour; by default 10 s
     * @return this builder
     */
    public Builder sessionTimeout(Duration timeout) {
      hello.setSessionTimeoutMs(Clock.intMillis(timeout));
      return this;
    }

    /**
     * Sets how long the member may let records wait without progress before the broker removes it.
     *
     * @param timeout 1 s to 24 hours; by default 5 minutes
     * @return this builder
     */
    public Builder processingTimeout(Duration timeout) {
      hello.setProcessingTimeoutMs(Clock.intMillis(timeout));
      return this;
    }

    /**
     * Queues: sets the length of a lease, and of each extension.
     *
     * @param lease 100 ms to 12 hours; 30 s for a new consumer group
     * @return this builder
     */
    public Builder lease(Duration lease) {
      hello.getConfigBuilder().setLeaseMs(Clock.intMillis(lease));
      return this;
    }

    /**
     * Queues: sets after how many failed deliveries a record becomes a dead letter.
     *
     * @param attempts 5 for a new consumer group
     * @return this builder
     */
    public Builder attemptsMax(int attempts) {
      hello.getConfigBuilder().setAttemptsMax(attempts);
      return this;
    }

    /**
     * Queues: sets the delay after the first failed delivery. It doubles with each further one.
     *
     * @param delay 1 s for a new consumer group
     * @return this builder
     */
    public Builder retryDelay(Duration delay) {
      hello.getConfigBuilder().setRetryDelayMs(Clock.intMillis(delay));
      return this;
    }

    /**
     * Tells of records that were deleted before they were processed, instead of logging them.
     *
     * @param listener runs on the member's own thread, and must not block. An exception stops the
     *     member
     * @return this builder
     */
    public Builder onGap(Consumer<Gap> listener) {
      onGap = Objects.requireNonNull(listener);
      return this;
    }

    /**
     * Starts the member, which joins in the background. Errors go to {@link Member#ended}.
     *
     * @param handler gets each record
     * @return the member
     */
    public Member start(Handler handler) {
      var member = new Member(this, Objects.requireNonNull(handler));
      siblings.add(member);
      new Worker(nodes, "member-" + member.group, false, () -> member.run(siblings)).start();
      return member;
    }
  }
}
