package io.kelda.client;

import com.google.protobuf.ByteString;
import io.kelda.v1.LogRecord;
import java.time.Duration;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/**
 * Writes to one topic. Threads may share a producer.
 *
 * <p>The records of a partition are written in the order in which they were sent. After a lost
 * connection the producer sends batches again, and its session keeps them from being written twice.
 * It stops for good when its topic is deleted, or its stream is refused with another final error.
 */
public final class Producer implements AutoCloseable {
  private static final Duration CLOSE_TIMEOUT = Duration.ofSeconds(30);

  private final String topic;
  private final Set<Producer> siblings;
  private final Tracing tracing = Tracing.create();

  /** Also the lock for {@code isClosing}, and the monitor that announces results. */
  private final Accumulator accumulator;

  private final Sender sender;
  private final Thread thread;
  private boolean isClosing;

  private Producer(Builder settings) {
    topic = settings.topic;
    siblings = settings.siblings;
    accumulator = new Accumulator(settings.batchBytes, settings.bufferBytes, settings.linger);
    sender =
        new Sender(
            settings.nodes, topic, accumulator, settings.compression, settings.deliveryTimeout);
    thread = new Thread(sender, "kelda-producer-" + topic);
    thread.setDaemon(true);
  }

  /**
   * Adds a record to a batch. Blocks while the buffer is full.
   *
   * <p>The producer's own thread completes the future, so its callbacks must not block. They may
   * send. To cancel the future does not keep the record from being written.
   *
   * @param record the record
   * @return where it is written, or a {@link KeldaException}. After DEADLINE_EXCEEDED, CANCELLED or
   *     SEQUENCE_OUT_OF_ORDER it may have been written all the same; also after INTERNAL, or an
   *     error that stops the producer, such as UNAUTHENTICATED. A record that is too large fails
   *     alone, with INVALID_ARGUMENT.
   */
  public CompletableFuture<Receipt> send(ProducerRecord record) {
    var result = new CompletableFuture<Receipt>();
    LogRecord message = tracing.send(topic, record.message(), result);
    try {
      synchronized (accumulator) {
        accumulator.check(message, record.partition());
        awaitRoom(message);
        if (accumulator.add(message, record.partition(), result, Clock.now())) {
          sender.wake();
        }
      }
    } catch (KeldaException e) {
      result.completeExceptionally(e);
    }
    return result;
  }

  /**
   * Sends all batches at once, and waits until each record so far has its result. Only the futures
   * tell which records have failed.
   *
   * @throws IllegalStateException in a callback of one of its futures
   */
  public void flush() {
    flush(Clock.NEVER);
  }

  /**
   * As {@link #close(Duration)} with 30 s.
   *
   * @throws KeldaException DEADLINE_EXCEEDED if it gave records up
   */
  @Override
  public void close() {
    close(CLOSE_TIMEOUT);
  }

  /**
   * Takes no more records, and sends those that it has.
   *
   * @param timeout after it, records without a result fail with CANCELLED
   * @throws KeldaException DEADLINE_EXCEEDED if there were such records
   * @throws IllegalStateException in a callback of one of its futures
   */
  public void close(Duration timeout) {
    long deadline = Clock.now() + Clock.millis(timeout);
    requireOtherThread();
    synchronized (accumulator) {
      isClosing = true;
      accumulator.notifyAll();
    }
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
    if (!isComplete) {
      throw KeldaException.timeout(
          "the producer of " + topic + " gave records up when it was closed");
    }
  }

  private boolean flush(long deadline) {
    requireOtherThread();
    synchronized (accumulator) {
      long mark = accumulator.mark();
      hurry();
      while (!accumulator.isResolved(mark) && Clock.now() < deadline) {
        await(deadline);
      }
      return accumulator.isResolved(mark);
    }
  }

  private void awaitRoom(LogRecord message) {
    while (true) {
      if (isClosing) {
        throw KeldaException.cancelled("the producer is closed");
      }
      if (sender.stopped() != null) {
        throw sender.stopped();
      }
      // A callback would wait for its own thread.
      if (accumulator.hasRoom(message) || Thread.currentThread() == thread) {
        return;
      }
      if (accumulator.isAllLingering()) {
        hurry();
      }
      await(Clock.NEVER);
    }
  }

  private void hurry() {
    accumulator.sealAll();
    sender.wake();
  }

  private void await(long until) {
    try {
      accumulator.wait(Math.max(1, until - Clock.now()));
    } catch (InterruptedException e) {
      throw KeldaException.interrupted(e);
    }
  }

  private void requireOtherThread() {
    if (Thread.currentThread() == thread) {
      throw new IllegalStateException("a callback must not wait for its own producer");
    }
  }

  /** Settings of a producer. */
  public static final class Builder {
    private static final Duration DELIVERY_TIMEOUT_MAX = Duration.ofHours(12);

    private final Nodes nodes;
    private final Set<Producer> siblings;
    private final String topic;
    private Compression compression = Compression.NONE;
    private long linger = 2;
    private int batchBytes = 256 << 10;
    private long bufferBytes = 16 << 20;
    private long deliveryTimeout = 120_000;

    Builder(Nodes nodes, Set<Producer> siblings, String topic) {
      this.nodes = nodes;
      this.siblings = siblings;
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
     * Sets how long a batch waits for more records.
     *
     * @param linger by default 2 ms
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
      bufferBytes = bytes;
      return this;
    }

    /**
     * Sets how long a batch may be without an ack, linger and repeats included, before it fails.
     * The time begins anew when the broker says that a quota slows the producer.
     *
     * @param timeout by default 2 minutes; at most 12 hours
     * @return this builder
     */
    public Builder deliveryTimeout(Duration timeout) {
      if (timeout.compareTo(DELIVERY_TIMEOUT_MAX) > 0) {
        throw new IllegalArgumentException("a delivery timeout may be 12 hours at most");
      }
      deliveryTimeout = Clock.millis(timeout);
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
