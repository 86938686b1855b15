package io.kelda.client;

import io.kelda.client.Callbacks.Work;
import io.kelda.v1.Boundary;
import io.kelda.v1.GroupMode;
import io.kelda.v1.SubscribeHello;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.OptionalInt;
import java.util.OptionalLong;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.function.Consumer;

/**
 * A member of a consumer group, which gives records to a {@link Handler}.
 *
 * <p>It sends heartbeats, extends the leases of its records up to the extension limit, and gives up
 * a revoked partition after its running handler. When its stream breaks or falls silent, it resumes
 * at another node, however long that takes. Delivery is at least once. Its threads keep the JVM
 * alive until it has ended.
 *
 * <p>Once it has joined, it also waits for a removed grant, and for the renewal of credentials that
 * are in files. It ends with such a refusal if it has a {@link Builder#reconnectTimeout}, or if the
 * program has set the client's timeout.
 */
public final class Member implements AutoCloseable {
  private static final Log LOG = new Log(Member.class);

  private final String group;
  private final MemberLoop loop;
  private final CountDownLatch hasEnded = new CountDownLatch(1);
  private final Unseen.Source unseen;
  private final Result<Void> ended;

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

    final GroupMode wire;

    Mode(GroupMode wire) {
      this.wire = wire;
    }

    /**
     * {@return the mode with this name}
     *
     * @param text {@code log}, {@code queue} or {@code queue_by_key}, in the spelling of any
     *     library, of the command line or of the protocol, such as {@code queue-by-key}
     * @throws IllegalArgumentException for any other text
     */
    public static Mode parse(String text) {
      String plain = Text.trim(text).toLowerCase(Locale.ROOT).replaceAll("[-_]", "");
      return switch (plain.replaceFirst("^groupmode", "")) {
        case "log" -> LOG;
        case "queue" -> QUEUE;
        case "queuebykey" -> QUEUE_BY_KEY;
        default ->
            throw new IllegalArgumentException(
                "'" + text + "' is no mode: use log, queue or queue_by_key");
      };
    }
  }

  private Member(Builder settings, int batchRecords, Callbacks.Code code) {
    group = settings.hello.getGroup();
    unseen = settings.unseen.source(count -> "a member of " + group + " has ended");
    ended = new Result<>(unseen);
    var capacity =
        new Capacity(
            settings.concurrency, batchRecords, settings.prefetch, settings.extensionMillis());
    loop =
        new MemberLoop(
            settings.nodes,
            new Session(settings.hello(), capacity),
            code,
            settings.reconnectTimeout);
  }

  /**
   * {@return a future that completes when the member has ended and no handler runs} It fails with a
   * {@link KeldaException} such as GROUP_MISMATCH, with the exception of a listener, or in LOG mode
   * with that of a handler.
   */
  public CompletableFuture<Void> ended() {
    return ended;
  }

  /** Begins what {@link #close} does, and returns at once. */
  public void stop() {
    loop.stop();
  }

  /**
   * Starts no more handlers, signals those that run, waits for them and for the broker to confirm
   * their outcomes, and leaves the consumer group. In a handler or a callback it only stops, since
   * the member may be waiting for that thread. Errors go to {@link #ended}; DEADLINE_EXCEEDED if
   * the confirms did not come within the client's timeout, whose default waits for moving bytes.
   *
   * @throws KeldaException the member's error, once, unless a caller has seen it in {@link #ended}
   */
  @Override
  public void close() {
    if (Worker.isCurrent()) {
      stop();
    } else {
      stopAndAwait();
      Unseen.raise(unseen.take());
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
    if (failure != null) {
      ended.expect(failure);
      LOG.error("a member of {} has ended: {}", group, failure.toString());
    }
    siblings.remove(this);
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

  /**
   * Settings of a member. Those of a queue change the consumer group, for all its members, unless
   * it has declared another value: then the member logs both once. A value out of range throws an
   * {@link IllegalArgumentException}.
   */
  public static final class Builder {
    private static final int HOUR_MS = 3_600_000;
    private static final int DAY_MS = 24 * HOUR_MS;
    private static final int DEFAULT_PROCESSING_MS = 300_000;
    private static final int RECORDS_MAX = 10_000;
    private static final Consumer<List<Assignment>> NO_LISTENER = partitions -> {};

    private final Nodes nodes;
    private final Unseen unseen;
    private final Set<Member> siblings;
    private final SubscribeHello.Builder hello = SubscribeHello.newBuilder();
    private int concurrency = 1;
    private OptionalInt prefetch = OptionalInt.empty();
    private OptionalLong extensionLimit = OptionalLong.empty();
    private long reconnectTimeout = Clock.NEVER;
    private Consumer<Gap> onGap;
    private Consumer<List<Assignment>> onAssign = NO_LISTENER;
    private Consumer<List<Assignment>> onRevoke = NO_LISTENER;

    Builder(Nodes nodes, Set<Member> siblings, Unseen unseen, String group, List<String> topics) {
      Check.name("a consumer group", group, 1, 200);
      topics.forEach(topic -> Check.name("a topic", topic, 1, 249));
      this.unseen = unseen;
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
     * Gives a new consumer group a filter. If that exists with another filter or with none, the
     * member fails with GROUP_MISMATCH: change it with {@link Admin#updateGroup}.
     *
     * @param expression in CEL, such as {@code value.total > 100}; empty for whichever it has
     * @return this builder
     */
    public Builder filter(String expression) {
      hello.setFilter(expression);
      return this;
    }

    /**
     * If the consumer group has declared another filter than {@link #filter}, joins all the same,
     * gets the records that match that one, and logs both.
     *
     * @return this builder
     */
    public Builder followDeclaredFilter() {
      hello.setFollowDeclaredFilter(true);
      return this;
    }

    /**
     * Makes the member static: it keeps its partitions over a restart within the session timeout.
     *
     * @param id unique to this process; a later member with it ends this one with MEMBER_FENCED
     * @return this builder
     */
    public Builder instanceId(String id) {
      hello.setInstanceId(Check.name("an instance id", id, 0, 100));
      return this;
    }

    /**
     * Sets how long the member keeps its partitions and leases after its last sign of life.
     *
     * @param timeout 1 s to 1 hour; by default 10 s
     * @return this builder
     */
    public Builder sessionTimeout(Duration timeout) {
      hello.setSessionTimeoutMs(Check.timeout("sessionTimeout", timeout, 1_000, HOUR_MS));
      return this;
    }

    /**
     * Sets how long the member may let records wait without progress before the broker removes it.
     *
     * @param timeout 1 s to 24 hours; by default 5 minutes
     * @return this builder
     */
    public Builder processingTimeout(Duration timeout) {
      hello.setProcessingTimeoutMs(Check.timeout("processingTimeout", timeout, 1_000, DAY_MS));
      return this;
    }

    /**
     * LOG: sets how long a rebalance waits for a running handler.
     *
     * @param timeout 100 ms to 24 hours; by default the processing timeout
     * @return this builder
     */
    public Builder revokeTimeout(Duration timeout) {
      hello.setRevokeTimeoutMs(Check.millis("revokeTimeout", timeout, 100, DAY_MS));
      return this;
    }

    /**
     * Ends a member that has joined, and then gets no stream for so long.
     *
     * @param timeout at least 1 ms; by default it tries for ever
     * @return this builder
     */
    public Builder reconnectTimeout(Duration timeout) {
      reconnectTimeout = Clock.timeout(timeout);
      return this;
    }

    /**
     * Sets how many records may wait for a handler. By default a queue fetches work for about 100
     * ms or two round trips, up to 256 records, and LOG mode 1,000 for each handler.
     *
     * @param records 0 to 10,000; they take about 16 MiB at most
     * @return this builder
     */
    public Builder prefetch(int records) {
      Check.range("prefetch", records, 0, RECORDS_MAX);
      prefetch = OptionalInt.of(records);
      return this;
    }

    /**
     * Queues: sets how long a lease is extended after its handler has begun. Then the handler gets
     * the signal to stop, and the lease runs out.
     *
     * @param limit by default the processing timeout if one is set, otherwise 1 hour. Zero turns
     *     extensions off, and {@code ChronoUnit.FOREVER.getDuration()} the limit
     * @return this builder
     */
    public Builder extensionLimit(Duration limit) {
      extensionLimit = OptionalLong.of(Clock.millis(limit));
      return this;
    }

    /**
     * Queues: sets the length of a lease, and of each extension.
     *
     * @param lease 100 ms to 12 hours; 30 s for a new consumer group
     * @return this builder
     */
    public Builder lease(Duration lease) {
      hello.getConfigBuilder().setLeaseMs(Check.millis("lease", lease, 100, 12 * HOUR_MS));
      return this;
    }

    /**
     * Queues: sets after how many failed deliveries a record becomes a dead letter.
     *
     * @param attempts 5 for a new consumer group
     * @return this builder
     */
    public Builder attemptsMax(int attempts) {
      Check.range("attemptsMax", attempts, 1, 1_000_000);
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
     * LOG: tells of partitions that the member has gained, before their first records.
     *
     * @param listener may block; no handler begins meanwhile. An exception stops the member
     * @return this builder
     */
    public Builder onAssign(Consumer<List<Assignment>> listener) {
      onAssign = Objects.requireNonNull(listener);
      return this;
    }

    /**
     * LOG: tells of partitions that the member gives up or has lost, also at its end, after their
     * last handlers. A rebalance waits for the listener, within the revoke timeout.
     *
     * @param listener as for {@link #onAssign}
     * @return this builder
     */
    public Builder onRevoke(Consumer<List<Assignment>> listener) {
      onRevoke = Objects.requireNonNull(listener);
      return this;
    }

    /**
     * Starts the member, which joins in the background. Errors go to {@link Member#ended}.
     *
     * @param handler gets each record
     * @return the member
     */
    public Member start(Handler handler) {
      Objects.requireNonNull(handler);
      return launch(1, Work.of((records, context) -> handler.handle(records.get(0))), false);
    }

    /**
     * As {@link #start}, for a handler that needs the epoch or the signal to stop.
     *
     * @param handler gets each record
     * @return the member
     */
    public Member startWithContext(ContextHandler handler) {
      Objects.requireNonNull(handler);
      return launch(
          1, Work.of((records, context) -> handler.handle(records.get(0), context)), true);
    }

    /**
     * As {@link #start}, for a handler of batches. It never waits for a batch to fill.
     *
     * @param recordsMax most records for one call: 1 to 10,000
     * @param handler gets the records that have arrived
     * @return the member
     */
    public Member startBatch(int recordsMax, BatchHandler handler) {
      Check.range("recordsMax", recordsMax, 1, RECORDS_MAX);
      return launch(recordsMax, Work.of(Objects.requireNonNull(handler)), true);
    }

    /**
     * As {@link #start}, for a handler whose outputs are stored exactly once.
     *
     * @param handler gets each record
     * @return the member
     */
    public Member transform(Transformer<StoredRecord> handler) {
      Objects.requireNonNull(handler);
      return transformBatch(1, (records, context) -> handler.transform(records.get(0), context));
    }

    /**
     * As {@link #transform}, with the batches of {@link #startBatch}.
     *
     * @param recordsMax most records for one call: 1 to 10,000
     * @param handler gets the records that have arrived
     * @return the member
     */
    public Member transformBatch(int recordsMax, Transformer<List<StoredRecord>> handler) {
      Check.range("recordsMax", recordsMax, 1, RECORDS_MAX);
      return launch(recordsMax, Work.transforming(Objects.requireNonNull(handler)), true);
    }

    private long extensionMillis() {
      int processing = hello.getProcessingTimeoutMs();
      return extensionLimit.orElse(processing == 0 ? HOUR_MS : processing);
    }

    private SubscribeHello hello() {
      int processing = hello.getProcessingTimeoutMs();
      // An older broker takes 0 for 30 s, and refuses more than an hour.
      if (hello.getRevokeTimeoutMs() > 0 || processing > HOUR_MS) {
        return hello.build();
      }
      return hello
          .clone()
          .setRevokeTimeoutMs(processing == 0 ? DEFAULT_PROCESSING_MS : processing)
          .build();
    }

    private Member launch(int batchRecords, Work handler, boolean seesSignal) {
      boolean isQueue =
          hello.getMode() == Mode.QUEUE.wire || hello.getMode() == Mode.QUEUE_BY_KEY.wire;
      if (isQueue && (onAssign != NO_LISTENER || onRevoke != NO_LISTENER)) {
        throw new IllegalArgumentException("onAssign and onRevoke need LOG mode");
      }
      var code = new Callbacks.Code(handler, seesSignal, onGap, onAssign, onRevoke);
      var member = new Member(this, batchRecords, code);
      siblings.add(member);
      new Worker(nodes, "member-" + member.group, false, () -> member.run(siblings)).start();
      return member;
    }
  }
}
