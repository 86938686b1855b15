package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.Boundary;
import io.kelda.v1.ConsumeRequest;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.OutOfRangePolicy;
import io.kelda.v1.RecordFormat;
import io.kelda.v1.StartPosition;
import java.time.Duration;
import java.time.Instant;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Objects;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/**
 * Reads all partitions of a topic, each in the order of its offsets, and returns no record twice.
 *
 * <p>When its stream breaks or falls silent, it resumes at another node, for as long as the
 * client's timeout allows; one that follows has no limit, unless the program has set that timeout.
 * Without a limit, it also waits for a removed grant, and for the renewal of credentials that are
 * in files. It has no thread, so it resumes only while it is asked for a record; a pause between
 * two calls uses a tenth of the timeout at most. It reads only a few messages ahead. One thread at
 * a time may take records; any thread may ask for the position, or close it.
 */
public final class Reader implements Iterable<StoredRecord>, AutoCloseable {
  private static final int HEARTBEAT_MS = 2_000;
  private static final int SMALL_MESSAGE_BYTES = 64 << 10;
  private static final int SILENT_HEARTBEATS_MAX = 3;

  private final Log log = new Log(Reader.class);
  private final Signal signal = new Signal();
  private final ConsumeRequest request;
  private final Throttling throttling;
  private final Outage refusal;

  /** Also the lock. Nobody waits while holding it. */
  private final Progress progress;

  private final Link<ConsumeRequest, ConsumeResponse> link;
  private BiConsumer<Progress, Boolean> observer = (it, isConnected) -> {};
  private KeldaException failure;
  private boolean isClosed;

  /** Whether the present stream has sent nothing but its start. */
  private boolean isFresh;

  /** When it last had no record to return. */
  private long leftAt;

  private Reader(Nodes nodes, ConsumeRequest request, Consumer<Gap> onGap) {
    this.request = request;
    throttling = new Throttling(log, request.getTopic());
    refusal = new Outage(log, "the reader of " + request.getTopic());
    // Without a listener, it skips only damaged records.
    Consumer<Gap> logGap = gap -> log.warn("damaged records were skipped: {}", gap);
    progress = new Progress(request, onGap == null ? logGap : onGap);
    link =
        new Link<>(
            nodes,
            ConsumeServiceGrpc.getConsumeMethod(),
            request,
            signal,
            nodes.patience(request.getFollow()),
            new Outage(log, "the reader of " + request.getTopic()));
    try {
      start(link.await(request));
    } catch (KeldaException e) {
      link.close();
      throw e;
    }
  }

  /**
   * Waits for the next record.
   *
   * @return the record; null at the end, or after a close
   * @throws KeldaException such as OFFSET_OUT_OF_RANGE or TOPIC_REPLACED; the reader has ended
   *     then. One that follows outlives PERMISSION_DENIED and UNAUTHENTICATED: the next call tries
   *     again
   */
  public StoredRecord take() {
    return next(Clock.NEVER);
  }

  /**
   * As {@link #take}, with a timeout.
   *
   * @param timeout longest wait
   * @return the record; null after the timeout, or if the reader {@linkplain #hasEnded has ended}
   */
  public StoredRecord poll(Duration timeout) {
    return next(Clock.now() + Clock.millis(timeout));
  }

  /** {@return whether it has reached its end, has failed, or is closed} */
  public boolean hasEnded() {
    synchronized (progress) {
      return isClosed || failure != null || progress.hasEnded();
    }
  }

  /** {@return the position after the last record that was taken} */
  public Position position() {
    synchronized (progress) {
      return progress.position();
    }
  }

  /** {@return the records that {@link #take} returns; {@code hasNext} takes one} */
  @Override
  public Iterator<StoredRecord> iterator() {
    return new Iterator<>() {
      private StoredRecord ahead;

      @Override
      public boolean hasNext() {
        ahead = ahead == null ? take() : ahead;
        return ahead != null;
      }

      @Override
      public StoredRecord next() {
        if (!hasNext()) {
          throw new NoSuchElementException();
        }
        StoredRecord record = ahead;
        ahead = null;
        return record;
      }
    };
  }

  /** Ends the stream. A thread that waits for a record gets null. */
  @Override
  public void close() {
    synchronized (progress) {
      isClosed = true;
      link.close();
    }
    signal.raise();
  }

  /** The observer hears whether there is a stream, whenever all records so far are taken. */
  void observe(BiConsumer<Progress, Boolean> observer) {
    this.observer = observer;
  }

  /** Makes a waiting read call the observer again. */
  void wake() {
    signal.raise();
  }

  /** After a final error of its stream: starts again, with the patience of a running reader. */
  void restart() {
    synchronized (progress) {
      progress.reset();
      failure = null;
      link.startOver(request);
    }
  }

  private StoredRecord next(long deadline) {
    for (boolean hasWaited = false; ; hasWaited = true) {
      long wakeAt;
      synchronized (progress) {
        if (!hasWaited && !link.isOpen()) {
          link.excuse(Clock.now() - leftAt);
        }
        StoredRecord record = isClosed ? null : advance();
        if (record != null) {
          return record;
        }
        leftAt = Clock.now();
        if (hasEnded() || leftAt >= deadline) {
          return null;
        }
        wakeAt = link.call().wakeAt();
      }
      signal.await(Math.min(wakeAt, deadline));
    }
  }

  /** Does all that needs no waiting. */
  private StoredRecord advance() {
    if (failure != null) {
      throw failure;
    }
    try {
      StoredRecord record = progress.next();
      while (record == null && !hasEnded() && receive()) {
        record = progress.next();
      }
      return record;
    } catch (KeldaException e) {
      boolean isRefused =
          e.code() == Status.Code.PERMISSION_DENIED || e.code() == Status.Code.UNAUTHENTICATED;
      if (isRefused && request.getFollow() && !isClosed) {
        log.warn(
            "the reader of {} is refused, and its next read tries again: {}",
            request.getTopic(),
            e.toString());
        link.startOver(progress.resume());
      } else {
        failure = e;
        link.close();
      }
      throw e;
    }
  }

  /** Returns whether something has happened. */
  private boolean receive() {
    boolean wasOpen = link.isOpen();
    observer.accept(progress, wasOpen);
    ConsumeResponse response;
    try {
      response = link.poll();
    } catch (KeldaException error) {
      ConsumeRequest rest = progress.resume();
      if (rest != null && wasOpen && isFresh && link.call().isInTransfer()) {
        // The link may never last for a whole message.
        rest = rest.toBuilder().setMessageBytesMax(SMALL_MESSAGE_BYTES).build();
      }
      if (rest == null) {
        link.close();
      } else if (!link.outlast(rest, error, refusal)) {
        link.reopen(rest, error);
      }
      return true;
    }
    if (response != null && wasOpen) {
      isFresh = false;
      refusal.end();
      throttling.add(
          response.getRecords().getThrottledMs() + response.getHeartbeat().getThrottledMs());
      progress.take(response);
    } else if (response != null) {
      start(response);
    }
    return response != null;
  }

  private void start(ConsumeResponse response) {
    long interval = response.getStarted().getHeartbeatIntervalMs();
    if (interval < 1) {
      throw KeldaException.protocol("a consume stream did not begin with its start");
    }
    isFresh = true;
    link.call().expectHeartbeats(SILENT_HEARTBEATS_MAX * interval);
    progress.take(response);
  }

  /** Settings of a reader. By default it reads from the earliest record to the present end. */
  public static final class Builder {
    private final Nodes nodes;
    private final ConsumeRequest.Builder request = ConsumeRequest.newBuilder();
    private Consumer<Gap> onGap;

    Builder(Nodes nodes, String topic) {
      this.nodes = nodes;
      request
          .setTopic(topic)
          .setAllPartitions(true)
          .setSparseBatches(true)
          .setCheckDeletions(true)
          .setFormat(RecordFormat.RECORD_FORMAT_BATCHES)
          .setHeartbeatIntervalMs(HEARTBEAT_MS);
    }

    /**
     * Goes on with new records at the end, and with new partitions, until it is closed.
     *
     * @return this builder
     */
    public Builder follow() {
      request.setFollow(true);
      return this;
    }

    /**
     * Reads only the records that match. The position also moves past the others.
     *
     * @param expression in CEL, such as {@code value.total > 100}; empty for all records
     * @return this builder
     */
    public Builder filter(String expression) {
      request.setFilter(expression);
      return this;
    }

    /**
     * Starts after the newest record.
     *
     * @return this builder
     */
    public Builder fromLatest() {
      return from(StartPosition.newBuilder().setBoundary(Boundary.BOUNDARY_LATEST));
    }

    /**
     * Starts at an offset.
     *
     * @param offset the same in each partition
     * @return this builder
     */
    public Builder fromOffset(long offset) {
      return from(StartPosition.newBuilder().setOffset(offset));
    }

    /**
     * Starts at a time.
     *
     * @param time each partition starts at its first record with this timestamp or a later one
     * @return this builder
     */
    public Builder fromTimestamp(Instant time) {
      return from(StartPosition.newBuilder().setTimestampMs(time.toEpochMilli()));
    }

    /**
     * Resumes. Partitions that the position does not name start at their earliest record.
     *
     * @param position that of an earlier reader, in any language
     * @return this builder
     */
    public Builder from(Position position) {
      request.clearStart().clearPartitions().setTopicId(position.topicId());
      position
          .offsets()
          .forEach((partition, offset) ->
              request.addPartitions(
                  Progress.startAt(partition, offset, position.horizon(partition))));
      return this;
    }

    /**
     * Goes on at the earliest record instead of failing with OFFSET_OUT_OF_RANGE, and where it is
     * instead of failing with DELETIONS_MISSED.
     *
     * @param listener hears of each gap, on the thread that takes records
     * @return this builder
     */
    public Builder skipGaps(Consumer<Gap> listener) {
      onGap = Objects.requireNonNull(listener);
      request.setOnOutOfRange(OutOfRangePolicy.OUT_OF_RANGE_POLICY_EARLIEST);
      return this;
    }

    /**
     * Goes on after damaged records that no replica has, instead of failing with CORRUPT_DATA. Each
     * gap goes to the listener of {@link #skipGaps}, or without one to the log.
     *
     * @return this builder
     */
    public Builder skipDamaged() {
      request.setSkipDamaged(true);
      return this;
    }

    /**
     * Opens the reader's stream, which fixes its start.
     *
     * @return the reader
     * @throws KeldaException such as UNKNOWN_TOPIC, TOPIC_REPLACED or OFFSET_OUT_OF_RANGE
     */
    public Reader open() {
      return new Reader(nodes, request.build(), onGap);
    }

    private Builder from(StartPosition.Builder start) {
      request.clearPartitions().clearTopicId().setStart(start);
      return this;
    }
  }
}
