package io.kelda.client;

import io.kelda.v1.ConsumeGap;
import io.kelda.v1.ConsumeRecords;
import io.kelda.v1.ConsumeRequest;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.ListOffsetsResponse;
import io.kelda.v1.LogRecord;
import io.kelda.v1.PartitionPosition;
import io.kelda.v1.PartitionStart;
import io.kelda.v1.StartPosition;
import io.kelda.v1.StoredBatch;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** Where a reader is, over all of its streams, and what it has not taken yet. No I/O, no clock. */
final class Progress {
  private final ConsumeRequest first;
  private final Consumer<Gap> onGap;

  /** The offset after the last record that was taken, by partition. */
  private final SortedMap<Integer, Long> offsets = new TreeMap<>();

  /** Without follow: the ends when the first stream started. */
  private final Map<Integer, Long> stops = new HashMap<>();

  private final Map<Integer, Long> horizons = new HashMap<>();

  /** The starts that messages have named since a table last took them. */
  private final Map<Integer, Long> logStarts = new HashMap<>();

  /** The ends that a table must still reach: at first those at the start of the present stream. */
  private final Map<Integer, Long> ends = new HashMap<>();

  private long topicId;
  private boolean hasEnded;

  /** The message that is being taken. Its batches are unpacked one at a time, to bound memory. */
  private ConsumeRecords message = ConsumeRecords.getDefaultInstance();

  private int batchIndex;
  private final Queue<StoredRecord> unpacked = new ArrayDeque<>();

  Progress(ConsumeRequest first, Consumer<Gap> onGap) {
    this.first = first;
    this.onGap = onGap;
    reset();
  }

  /** Returns to the time before the first stream. All records must have been taken. */
  void reset() {
    List.of(offsets, stops, horizons, logStarts, ends).forEach(Map::clear);
    first
        .getPartitionsList()
        .forEach(it -> horizons.put(it.getPartition(), it.getTombstoneHorizon()));
  }

  /** Whether the records that were taken make a whole table. */
  boolean hasCaughtUp() {
    ends.entrySet().removeIf(it -> offset(it.getKey()) >= it.getValue());
    return ends.isEmpty();
  }

  boolean hasReached(ListOffsetsResponse wanted) {
    return topicId == wanted.getTopicId()
        && wanted.getOffsetsList().stream()
            .allMatch(it -> offsets.getOrDefault(it.getPartition(), 0L) >= it.getOffset());
  }

  void takeLogStarts(BiConsumer<Integer, Long> taker) {
    logStarts.forEach(taker);
    logStarts.clear();
  }

  Position position() {
    return new Position(topicId, new Offsets(offsets, horizons));
  }

  boolean hasEnded() {
    return hasEnded;
  }

  /** The request for what is left after a broken stream; null if nothing is. */
  ConsumeRequest resume() {
    if (offsets.isEmpty()) {
      return first;
    }
    var request = first.toBuilder().clearStart().clearPartitions().setTopicId(topicId);
    // That also finds the partitions that were added meanwhile.
    request.setAllPartitions(first.getFollow());
    offsets.forEach((partition, offset) -> {
      if (offset < stop(partition)) {
        request.addPartitions(startAt(partition, offset, horizons.get(partition)));
      }
    });
    hasEnded = request.getPartitionsCount() == 0;
    return hasEnded ? null : request.build();
  }

  static PartitionStart startAt(int partition, long offset, long horizon) {
    return PartitionStart.newBuilder()
        .setPartition(partition)
        .setStart(StartPosition.newBuilder().setOffset(offset))
        .setTombstoneHorizon(horizon)
        .build();
  }

  /** Takes a message. {@link #next} must have returned null since the last one. */
  void take(ConsumeResponse response) {
    switch (response.getEventCase()) {
      case STARTED -> {
        if (!first.getFilter().isEmpty() && !response.getStarted().getFiltered()) {
          throw KeldaException.ignored("filter");
        }
        topicId = response.getStarted().getTopicId();
        var started = response.getStarted().getPositionsList();
        started.forEach(this::add);
        started.forEach(it -> ends.put(it.getPartition(), it.getEndOffset()));
      }
      case PARTITIONS_ADDED -> response.getPartitionsAdded().getPositionsList().forEach(this::add);
      case RECORDS -> {
        message = response.getRecords();
        note(message.getPartition(), message.getLogStartOffset(), message.getTombstoneHorizon());
        if (hasHoles()) {
          // The records that replace the missing ones may be beyond an earlier end.
          ends.put(message.getPartition(), message.getEndOffset());
        }
        batchIndex = 0;
        if (message.getBatchesCount() == 0) {
          advance(message.getPartition(), message.getNextOffset());
        }
      }
      case HEARTBEAT -> advance(response.getHeartbeat().getPositionsList());
      case GAP -> skip(response.getGap());
      case END -> {
        advance(response.getEnd().getPositionsList());
        hasEnded = true;
      }
      default -> {} // An event of a later version.
    }
  }

  /** The next record of the last message; null if it has no more. */
  StoredRecord next() {
    while (unpacked.isEmpty() && batchIndex < message.getBatchesCount()) {
      unpack(message.getBatches(batchIndex));
      batchIndex++;
    }
    StoredRecord record = unpacked.poll();
    if (record != null) {
      offsets.put(record.partition(), record.offset() + 1);
    } else if (batchIndex > 0) {
      advance(message.getPartition(), message.getNextOffset());
      message = ConsumeRecords.getDefaultInstance();
      batchIndex = 0;
    }
    return record;
  }

  private boolean hasHoles() {
    long end = offset(message.getPartition());
    for (StoredBatch stored : message.getBatchesList()) {
      if (stored.getHolesCount() > 0) {
        return true;
      }
      end += stored.getBatch().getRecordCount();
    }
    return end < message.getNextOffset();
  }

  private void unpack(StoredBatch stored) {
    int partition = message.getPartition();
    long from = offset(partition);
    long to = stop(partition);
    long offset = stored.getBaseOffset();
    Instant appended = Instant.ofEpochMilli(stored.getAppendTimeMs());
    boolean isSparse = Batches.checkHoles(stored);
    int index = 0;
    for (LogRecord record : Batches.unpack(stored.getBatch())) {
      if (isSparse) {
        offset += stored.getHoles(index);
        appended = appended.plusMillis(stored.getAppendTimeDeltasMs(index++));
      }
      if (offset >= from && offset < to) {
        Instant time =
            record.hasTimestampMs() ? Instant.ofEpochMilli(record.getTimestampMs()) : appended;
        unpacked.add(new StoredRecord(first.getTopic(), partition, offset, 1, time, record));
      }
      offset++;
    }
  }

  private void add(PartitionPosition position) {
    logStarts.put(position.getPartition(), position.getLogStartOffset());
    // A stream that resumes may still report missed deletions, so its start raises no horizon.
    horizons.putIfAbsent(position.getPartition(), position.getTombstoneHorizon());
    offsets.putIfAbsent(position.getPartition(), position.getNextOffset());
    if (!first.getFollow()) {
      stops.putIfAbsent(position.getPartition(), position.getEndOffset());
    }
  }

  /** The broker may place the reader further back as well as further on. */
  private void skip(ConsumeGap gap) {
    if (gap.hasTombstoneHorizon()) {
      horizons.put(gap.getPartition(), gap.getTombstoneHorizon());
    } else if (gap.getCompacted()) {
      advance(gap.getPartition(), gap.getToOffset());
      return;
    } else {
      offsets.put(gap.getPartition(), gap.getToOffset());
    }
    onGap.accept(
        new Gap(first.getTopic(), gap.getPartition(), gap.getFromOffset(), gap.getToOffset()));
  }

  private void advance(List<PartitionPosition> positions) {
    for (PartitionPosition it : positions) {
      advance(it.getPartition(), it.getNextOffset());
      note(it.getPartition(), it.getLogStartOffset(), it.getTombstoneHorizon());
    }
  }

  /** A resumed stream reads beyond the stop, but the user does not get those records. */
  private void advance(int partition, long offset) {
    offsets.put(partition, Math.max(offset(partition), Math.min(offset, stop(partition))));
  }

  private void note(int partition, long logStart, long horizon) {
    logStarts.put(partition, logStart);
    horizons.merge(partition, horizon, Math::max);
  }

  private long offset(int partition) {
    Long offset = offsets.get(partition);
    if (offset == null) {
      throw KeldaException.protocol("a message names a partition that the stream does not read");
    }
    return offset;
  }

  private long stop(int partition) {
    return stops.getOrDefault(partition, Long.MAX_VALUE);
  }
}
