package io.kelda.client;

import com.google.protobuf.ByteString;
import io.kelda.v1.LogRecord;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongSupplier;

/**
 * Writes to one topic. Threads may share a producer.
 *
 * <p>The records of a partition are written in the order in which they were sent. After a lost
 * connection the producer sends batches again, and its session keeps them from being written twice.
 * Its stream tells it of new partitions and limits.
 *
 * <p>It lives until it is closed. A final error of its stream, such as PERMISSION_DENIED or
 * TOPIC_REPLACED, fails the records that it holds. The next send then opens a new stream, to
 * whichever topic has the name by then.
 *
 * <p>{@link #close()} raises the errors of records that no caller has seen. If the JVM ends first,
 * a shutdown hook flushes the producer, and reports lost records on standard error.
 */
public final class Producer implements AutoCloseable {
  private static final long CLOSE_MS_MIN = 30_000;
  private static final long EXIT_POLL_MS = 100;

  private final String topic;
  private final Producers siblings;
  private final Unseen.Source unseen;
  private final long closeTimeout;
  private final Log log = new Log(Producer.class);
  private final Tracing tracing = Tracing.create();

  /** Also the lock for {@code isClosing}, and the monitor that announces results. */
  private final Accumulator accumulator;

  private final Horizon horizon;
  private final Sender sender;
  private final Worker thread;
  private boolean isClosing;

  private Producer(Builder settings) {
    topic = settings.topic;
    siblings = settings.siblings;
    unseen = settings.unseen.source(count -> count + " records for " + topic + " have failed");
    closeTimeout = Math.max(CLOSE_MS_MIN, settings.deliveryTimeout);
    horizon = new Horizon(settings.nodes, topic);
    long linger = Math.min(settings.linger, settings.deliveryTimeout / 2);
    accumulator = new Accumulator(settings.batchBytes, settings.bufferBytes, linger);
    sender =
        new Sender(
            settings.nodes,
            topic,
            accumulator,
            horizon,
            settings.compression,
            settings.deliveryTimeout,
            !settings.hasOwnTimeout);
    thread = new Worker(settings.nodes, "producer-" + topic, true, sender);
  }

  /**
   * Adds a record to a batch. Blocks while the buffer is full. After a final error of the stream,
   * it first waits for one attempt to open another, and fails if the broker refuses that too.
   *
   * <p>The producer's own thread completes the future, so its callbacks must not block. They may
   * send: that waits for room in another producer, but exceeds a buffer rather than deadlock. To
   * cancel the future does not keep the record from being written.
   *
   * @param record the record
   * @return where it is written, or a {@link KeldaException}. After a retryable error, CANCELLED or
   *     SEQUENCE_OUT_OF_ORDER it may have been written all the same; also after INTERNAL, a failure
   *     to connect, or a refusal whose metadata has the {@code outcome} "unknown". A record that is
   *     too large fails alone, with INVALID_ARGUMENT.
   */
  public CompletableFuture<Receipt> send(ProducerRecord record) {
    var result = new Result<Receipt>(unseen);
    LogRecord plain = record.message();
    LogRecord traced = tracing.send(topic, plain, result);
    try {
      if (sender.refusal() != null) {
        revive();
      }
      horizon.check(plain);
      synchronized (accumulator) {
        // A trace header must not cost the record its delivery.
        boolean isTraced = traced != plain && accumulator.violation(traced) == null;
        LogRecord message = isTraced ? traced : plain;
        accumulator.check(message, record.partition());
        awaitRoom(message);
        if (accumulator.add(message, record.partition(), result, Clock.now())) {
          sender.wake();
        }
      }
    } catch (KeldaException e) {
      log.warn("a record for {} is refused: {}", topic, e.toString());
      result.fail(e);
    }
    return result;
  }

  /**
   * Sends all batches at once, and waits until each record so far has its result. The futures and
   * {@link #close()} tell which records have failed.
   *
   * @throws IllegalStateException in a callback of one of its futures
   */
  public void flush() {
    if (!thread.awaitSafely(() -> flush(() -> Clock.NEVER))) {
      throw new IllegalStateException("a callback must not wait for its own producer");
    }
  }

  /**
   * As {@link #close(Duration)} with the delivery timeout, but at least 30 s.
   *
   * @throws KeldaException if it gave records up, or records have failed unseen
   */
  @Override
  public void close() {
    close(closeDeadline(Clock.now()));
  }

  /**
   * Takes no more records, and sends those that it has. In a callback of one of its futures it
   * returns at once, and another thread waits for them.
   *
   * @param timeout after it, records without a result fail with CANCELLED
   * @throws KeldaException DEADLINE_EXCEEDED if there were such records. Otherwise the error of
   *     failed records, once, unless a caller has seen it: through {@code join}, {@code get}, or a
   *     callback that takes errors
   */
  public void close(Duration timeout) {
    long deadline = Clock.now() + Clock.millis(timeout);
    close(() -> deadline);
  }

  private void close(LongSupplier deadline) {
    var errors = new ArrayList<KeldaException>();
    if (closeBy(deadline, errors)) {
      errors.addAll(unseen.take());
    }
    Unseen.raise(errors);
  }

  String topic() {
    return topic;
  }

  /** The end of a close without a timeout of its own. It moves with the delivery timeouts. */
  LongSupplier closeDeadline(long start) {
    return () -> Math.max(start, sender.advancedAt()) + closeTimeout;
  }

  /** Adds the error of the close itself. Returns false if the close goes on in the background. */
  boolean closeBy(LongSupplier deadline, List<KeldaException> errors) {
    boolean isFirst;
    synchronized (accumulator) {
      isFirst = !isClosing;
      isClosing = true;
      accumulator.notifyAll();
    }
    Runnable finish =
        () -> {
          try {
            if (!drain(deadline)) {
              errors.add(
                  KeldaException.timeout(
                      "the producer of " + topic + " gave records up when it was closed"));
            }
          } catch (KeldaException interrupted) {
            errors.add(interrupted);
          }
        };
    boolean hasWaited = thread.awaitSafely(finish);
    if (!hasWaited && isFirst) {
      Worker.closeLater(() -> drain(deadline));
    }
    return hasWaited;
  }

  /** Flushes unless its own thread has begun the exit. Returns how many records have no result. */
  long flushAtExit(LongSupplier deadline) {
    synchronized (accumulator) {
      long mark = accumulator.mark();
      hurry();
      while (!accumulator.isResolved(mark)
          && Clock.now() < deadline.getAsLong()
          && !thread.isExiting()) {
        await(Math.min(deadline.getAsLong(), Clock.now() + EXIT_POLL_MS));
      }
      return accumulator.pendingCount(mark);
    }
  }

  /** Ends the linger of all batches. */
  void hurry() {
    synchronized (accumulator) {
      accumulator.sealAll();
    }
    sender.wake();
  }

  /** Ends the sender, and returns whether all records had their results by the deadline. */
  private boolean drain(LongSupplier deadline) {
    boolean isComplete;
    try {
      isComplete = flush(deadline);
    } finally {
      sender.stop(
          KeldaException.cancelled("the producer was closed; the record may have been written"));
      siblings.remove(this);
    }
    try {
      thread.join();
    } catch (InterruptedException e) {
      throw KeldaException.interrupted(e);
    }
    return isComplete;
  }

  private boolean flush(LongSupplier deadline) {
    synchronized (accumulator) {
      long mark = accumulator.mark();
      hurry();
      while (!accumulator.isResolved(mark) && Clock.now() < deadline.getAsLong()) {
        await(deadline.getAsLong());
      }
      return accumulator.isResolved(mark);
    }
  }

  /** Waits for the next attempt of a refused sender. In its own callbacks, the refusal stands. */
  private void revive() {
    synchronized (accumulator) {
      thread.awaitSafely(() -> {
        long attempt = sender.askForAttempt();
        while (!isClosing && sender.stopped() == null && !sender.hasMade(attempt)) {
          await(Clock.NEVER);
        }
      });
      requireOpen();
    }
  }

  private void requireOpen() {
    if (isClosing) {
      throw KeldaException.cancelled("the producer is closed");
    }
    if (sender.stopped() != null) {
      throw sender.stopped();
    }
    if (sender.refusal() != null) {
      throw sender.refusal();
    }
  }

  private void awaitRoom(LogRecord message) {
    while (true) {
      requireOpen();
      if (accumulator.hasRoom(message)) {
        return;
      }
      if (accumulator.isAllLingering()) {
        hurry();
      }
      if (!thread.awaitSafely(() -> await(Clock.NEVER))) {
        return;
      }
    }
  }

  private void await(long until) {
    try {
      accumulator.wait(Math.max(1, until - Clock.now()));
    } catch (InterruptedException e) {
      throw KeldaException.interrupted(e);
    }
  }

  /** Settings of a producer. */
  public static final class Builder {
    private static final Duration DELIVERY_TIMEOUT_MAX = Duration.ofHours(12);

    private final Nodes nodes;
    private final Producers siblings;
    private final Unseen unseen;
    private final String topic;
    private Compression compression = Compression.NONE;
    private long linger = Accumulator.ADAPTIVE;
    private int batchBytes = 256 << 10;
    private long bufferBytes = 16 << 20;
    private long deliveryTimeout = 120_000;
    private boolean hasOwnTimeout;

    Builder(Nodes nodes, Producers siblings, Unseen unseen, String topic) {
      this.nodes = nodes;
      this.siblings = siblings;
      this.unseen = unseen;
      this.topic = Objects.requireNonNull(topic);
    }

    /**
     * Compresses batches.
     *
     * @param compression by default none
     * @return this builder
     */
    public Builder compression(Compression compression) {
      this.compression = Objects.requireNonNull(compression);
      return this;
    }

    /**
     * Sets how long a batch waits for more records. By default it waits only while 16 or more
     * records are in flight, and only for an earlier batch of its partition.
     *
     * @param linger it ends after half of the delivery timeout at the latest
     * @return this builder
     */
    public Builder linger(Duration linger) {
      this.linger = Clock.millis(linger);
      return this;
    }

    /**
     * Sets the size of a full batch before compression. The topic's limit holds, too.
     *
     * @param bytes by default 256 KiB
     * @return this builder
     */
    public Builder batchBytes(int bytes) {
      Check.range("batchBytes", bytes, 0, Integer.MAX_VALUE);
      batchBytes = bytes;
      return this;
    }

    /**
     * Limits the records without a result. Each counts with its size and 64 bytes.
     *
     * @param bytes by default 16 MiB
     * @return this builder
     */
    public Builder bufferBytes(long bytes) {
      Check.range("bufferBytes", bytes, 0, Long.MAX_VALUE);
      bufferBytes = bytes;
      return this;
    }

    /**
     * Sets how long a batch may be without an ack, linger and repeats included, before it fails.
     * The time begins anew when the broker says that a quota slows the producer. If the broker asks
     * for a pause that ends too late, the batch fails at once with that error. The default also
     * begins anew with the ack of an older batch, so a backlog outlasts a slow link.
     *
     * @param timeout 1 ms to 12 hours; by default 2 minutes
     * @return this builder
     */
    public Builder deliveryTimeout(Duration timeout) {
      if (timeout.compareTo(DELIVERY_TIMEOUT_MAX) > 0) {
        throw new IllegalArgumentException("a delivery timeout may be 12 hours at most");
      }
      deliveryTimeout = Clock.timeout(timeout);
      hasOwnTimeout = true;
      return this;
    }

    /**
     * Opens the producer's stream.
     *
     * @return the producer
     * @throws KeldaException such as UNKNOWN_TOPIC, or FAILED_PRECONDITION if the codec is missing
     */
    public Producer open() {
      // A missing codec should fail here, and not with the first batch.
      Codecs.compress(compression, ByteString.EMPTY);
      var producer = new Producer(this);
      siblings.add(producer);
      producer.thread.start();
      return producer;
    }
  }
}
