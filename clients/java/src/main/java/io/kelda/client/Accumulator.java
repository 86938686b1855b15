package io.kelda.client;

import io.kelda.v1.Header;
import io.kelda.v1.Limits;
import io.kelda.v1.LogRecord;
import io.kelda.v1.ProduceWelcome;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.NavigableSet;
import java.util.OptionalInt;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Sorts records into batches, which wait here until a stream has room for them, and counts what has
 * no result yet. Pure bookkeeping: time is an argument.
 */
final class Accumulator {
  private static final int HEADER_KEY_BYTES_MAX = 255;

  private final int batchBytes;
  private final long bufferBytes;
  private final long linger;

  /** Oldest first. */
  private final Set<Batch> waiting = new LinkedHashSet<>();

  /** Those of {@code waiting} that take more records, by partition. */
  private final Map<Integer, Batch> open = new HashMap<>();

  private final NavigableSet<Long> unresolved = new TreeSet<>();
  private long nextId;
  private long weight;
  private Limits limits;
  private int partitionCount;

  /** The batch that takes records without a key, or the last one that did. */
  private Batch sticky;

  Accumulator(int batchBytes, long bufferBytes, long linger) {
    this.batchBytes = batchBytes;
    this.bufferBytes = bufferBytes;
    this.linger = linger;
  }

  void welcome(ProduceWelcome welcome) {
    limits = welcome.getLimits();
    partitionCount = welcome.getPartitionCount();
  }

  /** Throws for a record with which the broker would refuse a whole batch. */
  void check(LogRecord record, OptionalInt partition) {
    String violation = violation(record);
    if (violation != null) {
      throw KeldaException.invalid(violation);
    }
    if (partition.orElse(0) < 0 || partition.orElse(0) >= partitionCount) {
      throw KeldaException.invalid("choose a partition from 0 to " + (partitionCount - 1));
    }
  }

  /** Names the limit that a record exceeds; null if there is none. */
  String violation(LogRecord record) {
    int size = record.getSerializedSize();
    if (size > limits.getRecordBytesMax() || Batch.sizeOf(record) > limits.getBatchBytesMax()) {
      int limit = Math.min(limits.getRecordBytesMax(), limits.getBatchBytesMax());
      return "a record of " + size + " bytes is too large: the topic's limit is " + limit;
    }
    if (record.getHeadersCount() > limits.getRecordHeadersMax()) {
      return "a record may have " + limits.getRecordHeadersMax() + " headers";
    }
    for (Header header : record.getHeadersList()) {
      if (header.getKeyBytes().size() > HEADER_KEY_BYTES_MAX) {
        return "the key of a header may have " + HEADER_KEY_BYTES_MAX + " bytes";
      }
    }
    return null;
  }

  /** An empty buffer has room for any record. */
  boolean hasRoom(LogRecord record) {
    return weight == 0
        || weight + Batch.sizeOf(record) + Batch.RECORD_OVERHEAD_BYTES <= bufferBytes;
  }

  /** Adds a record, and returns whether it has begun a batch, or has made one due. */
  boolean add(LogRecord record, OptionalInt chosen, CompletableFuture<Receipt> result, long now) {
    int size = Batch.sizeOf(record);
    int openCount = open.size();
    boolean isSticky = chosen.isEmpty() && !record.hasKey();
    int partition;
    if (isSticky) {
      partition = stickyPartition(size);
    } else if (chosen.isPresent()) {
      partition = chosen.getAsInt();
    } else {
      partition = Partitioner.partition(record.getKey().asReadOnlyByteBuffer(), partitionCount);
    }
    Batch batch = open.get(partition);
    boolean isNew = batch == null || !fits(batch, size);
    if (isNew) {
      batch = new Batch(nextId++, partition, now);
      open.put(partition, batch);
      waiting.add(batch);
      unresolved.add(batch.id);
    }
    if (isSticky) {
      sticky = batch;
    }
    batch.add(record, result);
    weight += size + Batch.RECORD_OVERHEAD_BYTES;
    return isNew || open.size() < openCount;
  }

  /** Whether no batch will have a result before a linger ends. */
  boolean isAllLingering() {
    return unresolved.size() == open.size();
  }

  /** Ends the linger of all batches. */
  void sealAll() {
    open.clear();
  }

  /** The oldest batch that is full or has lingered enough; null if there is none. */
  Batch due(long now) {
    for (Batch batch : waiting) {
      if (open.get(batch.partition) != batch || batch.bornAt + linger <= now) {
        return batch;
      }
      if (waiting.size() == open.size()) {
        break;
      }
    }
    return null;
  }

  /** When {@link #due} has a batch at the latest. */
  long dueAt() {
    if (waiting.isEmpty()) {
      return Clock.NEVER;
    }
    return waiting.size() > open.size() ? 0 : oldest().bornAt + linger;
  }

  /** Null if no batch waits. */
  Batch oldest() {
    return waiting.isEmpty() ? null : waiting.iterator().next();
  }

  /** The batch waits no more, but keeps its share of the buffer until it is resolved. */
  Batch take(Batch batch) {
    waiting.remove(batch);
    open.remove(batch.partition, batch);
    return batch;
  }

  /** Lets the delivery timeouts begin anew. */
  void renew(long now) {
    waiting.forEach(batch -> batch.waitsSince = now);
  }

  void resolve(Batch batch) {
    unresolved.remove(batch.id);
    weight -= batch.weight();
  }

  /** Stands for all records so far. */
  long mark() {
    return nextId;
  }

  boolean isResolved(long mark) {
    return unresolved.isEmpty() || unresolved.first() >= mark;
  }

  private int stickyPartition(int size) {
    if (sticky == null) {
      return ThreadLocalRandom.current().nextInt(partitionCount);
    }
    boolean stays = open.get(sticky.partition) == sticky && fits(sticky, size);
    if (!stays) {
      open.remove(sticky.partition, sticky);
    }
    return stays ? sticky.partition : (sticky.partition + 1) % partitionCount;
  }

  private boolean fits(Batch batch, int size) {
    return batch.size() + size <= Math.min(batchBytes, limits.getBatchBytesMax())
        && batch.count() < limits.getBatchRecordsMax();
  }
}
