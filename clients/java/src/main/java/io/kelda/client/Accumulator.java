package io.kelda.client;

import io.kelda.v1.Header;
import io.kelda.v1.Limits;
import io.kelda.v1.LogRecord;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.NavigableMap;
import java.util.OptionalInt;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Sorts records into batches, which wait here until a stream has room for them, and counts what has
 * no result yet. Pure bookkeeping: time is an argument.
 */
final class Accumulator {
  /** As a linger: a batch waits only under load, for an earlier one of its partition. */
  static final long ADAPTIVE = -1;

  private static final int HEADER_KEY_BYTES_MAX = 255;

  /** Records without a key stay so long on a partition: a slow sender moves on with each. */
  private static final long STAY_MS = 10;

  /** So many of their batches need not wait for each other, as if they had moved on. */
  private static final int STICKY_IN_FLIGHT_MAX = 4;

  /** With fewer records in flight, a common batch saves little and costs a sync. */
  private static final int BUSY_RECORDS = 16;

  private final int batchBytes;
  private final long bufferBytes;
  private final long linger;

  /** Batches in flight by partition, so that a slow partition makes no other linger. */
  private final Map<Integer, Integer> inFlight = new HashMap<>();

  private final Set<Batch> taken = new HashSet<>();

  /** Oldest first. */
  private final Set<Batch> waiting = new LinkedHashSet<>();

  /** Those of {@code waiting} that take more records, by partition. */
  private final Map<Integer, Batch> open = new HashMap<>();

  private final NavigableMap<Long, Batch> unresolved = new TreeMap<>();
  private long nextId;
  private long weight;
  private Limits limits;
  private int partitionCount;
  private int windowBytes = Integer.MAX_VALUE;

  /** The batch that takes records without a key, or the last one that did. */
  private Batch sticky;

  private long staysUntil;

  Accumulator(int batchBytes, long bufferBytes, long linger) {
    this.batchBytes = batchBytes;
    this.bufferBytes = bufferBytes;
    this.linger = linger;
  }

  void update(Limits limits, int partitionCount) {
    this.limits = limits;
    // A node may lag behind the one before it, and a topic never loses partitions.
    this.partitionCount = Math.max(this.partitionCount, partitionCount);
  }

  /** Keeps further batches within a window that has shrunk. */
  void fit(int windowBytes) {
    this.windowBytes = windowBytes;
  }

  /** The topic is another one, which may have fewer partitions. No batch may be left. */
  void forgetPartitions() {
    partitionCount = 0;
    sticky = null;
  }

  /** Throws for a record with which the broker would refuse a whole batch. */
  void check(LogRecord record, OptionalInt partition) {
    if (limits.getRequiresKeys() && !record.hasKey()) {
      throw KeldaException.keyRequired();
    }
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
  boolean add(LogRecord record, OptionalInt chosen, Result<Receipt> result, long now) {
    int size = Batch.sizeOf(record);
    int openCount = open.size();
    boolean isSticky = chosen.isEmpty() && !record.hasKey();
    int partition;
    if (isSticky) {
      partition = stickyPartition(size, now);
    } else if (chosen.isPresent()) {
      partition = chosen.getAsInt();
    } else {
      partition = Partitioner.partition(record.getKey().asReadOnlyByteBuffer(), partitionCount);
    }
    Batch batch = open.get(partition);
    boolean isNew = batch == null || !fits(batch, size);
    if (isNew) {
      batch = new Batch(nextId++, partition, now);
      batch.isSticky = isSticky;
      open.put(partition, batch);
      waiting.add(batch);
      unresolved.put(batch.id, batch);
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
    boolean isLight =
        taken.size() < BUSY_RECORDS && taken.stream().mapToInt(Batch::count).sum() < BUSY_RECORDS;
    for (Batch batch : waiting) {
      int aheadMax = batch.isSticky ? Math.min(partitionCount, STICKY_IN_FLIGHT_MAX) : 1;
      boolean isRipe =
          linger == ADAPTIVE
              ? isLight || inFlight.getOrDefault(batch.partition, 0) < aheadMax
              : batch.bornAt + linger <= now;
      if (isRipe || open.get(batch.partition) != batch) {
        return batch;
      }
      if (linger != ADAPTIVE && waiting.size() == open.size()) {
        break;
      }
    }
    return null;
  }

  /** When {@link #due} has a batch at the latest. */
  long dueAt() {
    if (waiting.isEmpty() || linger == ADAPTIVE) {
      return due(0) == null ? Clock.NEVER : 0;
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
    taken.add(batch);
    inFlight.merge(batch.partition, 1, Integer::sum);
    open.remove(batch.partition, batch);
    return batch;
  }

  /** Lets the delivery timeouts begin anew, from a batch on. */
  void renew(long firstId, long now) {
    waiting.stream().filter(it -> it.id >= firstId).forEach(batch -> batch.waitsSince = now);
  }

  void resolve(Batch batch) {
    unresolved.remove(batch.id);
    taken.remove(batch);
    inFlight.compute(batch.partition, (partition, count) -> count == 1 ? null : count - 1);
    weight -= batch.weight();
  }

  /** Stands for all records so far. */
  long mark() {
    return nextId;
  }

  boolean isResolved(long mark) {
    return unresolved.isEmpty() || unresolved.firstKey() >= mark;
  }

  /** Records before a mark that have no result. */
  long pendingCount(long mark) {
    return unresolved.headMap(mark).values().stream().mapToLong(Batch::pendingCount).sum();
  }

  private int stickyPartition(int size, long now) {
    if (sticky != null
        && fits(sticky, size)
        && (now < staysUntil || open.get(sticky.partition) == sticky)) {
      return sticky.partition;
    }
    staysUntil = now + STAY_MS;
    if (sticky == null) {
      return ThreadLocalRandom.current().nextInt(partitionCount);
    }
    open.remove(sticky.partition, sticky);
    return (sticky.partition + 1) % partitionCount;
  }

  private boolean fits(Batch batch, int size) {
    return batch.size() + size
            <= Math.min(Math.min(batchBytes, windowBytes), limits.getBatchBytesMax())
        && batch.count() < limits.getBatchRecordsMax();
  }
}
