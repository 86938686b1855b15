package io.kelda.client;

import com.google.protobuf.ByteString;
import io.grpc.Status;
import io.kelda.v1.Boundary;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.ListOffsetsRequest;
import io.kelda.v1.ListOffsetsResponse;
import io.kelda.v1.TopicServiceGrpc;
import java.time.Duration;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.LongSupplier;

/**
 * The newest record of each key of a topic, in memory. The offset of a record is its revision. A
 * thread of its own follows the topic with a {@link Reader}, so it needs no key index. It is empty
 * at first: call {@link #sync()}. Threads may share it, and its reads never wait.
 *
 * <p>If it has missed deletions or records, or its topic was replaced, it reads the topic again. It
 * keeps its old records meanwhile, and is not current. After a final error or a close, its reads
 * throw {@link KeldaException}.
 */
public final class Table implements Iterable<StoredRecord>, AutoCloseable {
  private static final Set<ErrorReason> REBUILDS =
      Set.of(
          ErrorReason.ERROR_REASON_DELETIONS_MISSED,
          ErrorReason.ERROR_REASON_OFFSET_OUT_OF_RANGE,
          ErrorReason.ERROR_REASON_TOPIC_REPLACED);

  private final Log log = new Log(Table.class);
  private final Nodes nodes;
  private final String topic;
  private final Reader reader;

  /** The reader holds its own lock when it takes this one, so no holder may call the reader. */
  private final Object changed = new Object();

  private volatile Rows rows = new Rows();

  /** It differs from {@code rows} during a rebuild. */
  private volatile Rows shown = rows;

  /** The ends for which syncs wait, under the lock {@code changed}. */
  private final Set<ListOffsetsResponse> awaited =
      Collections.newSetFromMap(new IdentityHashMap<>());

  private volatile boolean isCurrent;
  private volatile Throwable failure;

  Table(Nodes nodes, String topic) {
    this.nodes = nodes;
    this.topic = topic;
    reader = new Reader.Builder(nodes, topic).follow().open();
    reader.observe(this::note);
    new Worker(nodes, "table-" + topic, true, this::run).start();
  }

  /** {@return whether it is connected, and has all that the topic had when it connected} */
  public boolean isCurrent() {
    return isCurrent && failure == null;
  }

  /**
   * {@return the newest record of a key that it has read, unless the key is absent}
   *
   * @param key any bytes
   */
  public Optional<StoredRecord> get(byte[] key) {
    return Optional.ofNullable(records().get(ByteString.copyFrom(key)));
  }

  /**
   * {@return as {@link #get(byte[])}}
   *
   * @param key a text, in UTF-8
   */
  public Optional<StoredRecord> get(String key) {
    return Optional.ofNullable(records().get(ByteString.copyFromUtf8(key)));
  }

  /** {@return the number of its keys} */
  public int size() {
    return records().size();
  }

  /** {@return its records in no order; the iterator may show later changes} */
  @Override
  public Iterator<StoredRecord> iterator() {
    return Collections.unmodifiableCollection(records().values()).iterator();
  }

  /**
   * As {@link #sync(Duration)} with the client's timeout. Unless the program has set that, it waits
   * up to 15 minutes longer while records arrive over a slow link.
   */
  public void sync() {
    sync(Clock.now() + nodes.timeout(), !nodes.hasOwnTimeout());
  }

  /**
   * Waits until the table is current, and has all that was written before this call.
   *
   * @param timeout longest wait
   * @throws KeldaException a retryable error after the timeout, or the one that has ended the table
   */
  public void sync(Duration timeout) {
    sync(Clock.now() + Clock.timeout(timeout), false);
  }

  private void sync(long deadline, boolean isElastic) {
    LongSupplier giveUpAt =
        () ->
            isElastic
                ? Math.clamp(
                    nodes.movedAt() + Call.ANSWER_MS, deadline, deadline + Traffic.TRANSFER_MS_MAX)
                : deadline;
    Rows asked;
    ListOffsetsResponse ends;
    // After a rebuild, the ends may be those of an earlier topic.
    do {
      requireOpen();
      asked = rows;
      ends = ends(giveUpAt.getAsLong(), isElastic);
      reach(asked, ends, giveUpAt);
    } while (asked != rows);
    for (var end : ends.getOffsetsList()) {
      asked.trim(end.getPartition(), end.getLogStartOffset());
    }
  }

  /** Ends its stream and its thread. */
  @Override
  public void close() {
    end(KeldaException.cancelled("it is closed"));
  }

  private void run() {
    try {
      while (failure == null) {
        follow();
      }
    } catch (RuntimeException | Error e) {
      end(e);
      if (!(e instanceof KeldaException it && it.code() == Status.Code.CANCELLED)) {
        log.error("the table of {} has ended: {}", topic, e.toString());
      }
    }
  }

  private void follow() {
    try {
      reader.forEach(rows::apply);
    } catch (KeldaException e) {
      if (!REBUILDS.contains(e.reason())) {
        throw e;
      }
      isCurrent = false;
      rows = new Rows();
      log.warn("the table of {} reads its topic again: {}", topic, e.toString());
      reader.restart();
    }
  }

  private void note(Progress progress, boolean isConnected) {
    progress.takeLogStarts(rows::trim);
    synchronized (changed) {
      boolean isWhole = isConnected && progress.hasCaughtUp();
      if (isWhole) {
        shown = rows;
        if (!awaited.isEmpty()) {
          awaited.removeIf(progress::hasReached);
        }
      }
      isCurrent = isWhole;
      changed.notifyAll();
    }
  }

  private ListOffsetsResponse ends(long deadline, boolean isElastic) {
    var request = ListOffsetsRequest.newBuilder().setTopic(topic);
    request.getPositionBuilder().setBoundary(Boundary.BOUNDARY_LATEST);
    var method = TopicServiceGrpc.getListOffsetsMethod();
    long timeout = deadline - Clock.now();
    var patience = new Patience(timeout, timeout, Clock.now(), isElastic);
    Outage outage = nodes.outageOf(method);
    try (var link = new Link<>(nodes, method, request.build(), new Signal(), patience, outage)) {
      return link.await(request.build());
    }
  }

  /** Waits until the table has reached these ends, or has begun a rebuild. */
  private void reach(Rows asked, ListOffsetsResponse ends, LongSupplier deadline) {
    synchronized (changed) {
      awaited.add(ends);
    }
    reader.wake();
    synchronized (changed) {
      try {
        while (asked == rows && awaited.contains(ends)) {
          await(deadline.getAsLong());
        }
      } finally {
        awaited.remove(ends);
      }
    }
  }

  private void await(long deadline) {
    requireOpen();
    long left = deadline - Clock.now();
    if (left <= 0) {
      throw KeldaException.timeout("the table of " + topic + " has not caught up in time");
    }
    try {
      changed.wait(left);
    } catch (InterruptedException e) {
      throw KeldaException.interrupted(e);
    }
  }

  private Map<ByteString, StoredRecord> records() {
    requireOpen();
    return shown.records;
  }

  private void requireOpen() {
    nodes.requireOpen();
    if (failure != null) {
      throw KeldaException.wrap("the table of " + topic + " has ended", failure);
    }
  }

  private void end(Throwable cause) {
    synchronized (changed) {
      failure = cause;
      changed.notifyAll();
    }
    reader.close();
  }
}
