package io.kelda.client;

import io.kelda.v1.ErrorReason;
import io.kelda.v1.ProduceAppend;
import io.kelda.v1.RecordBatch;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Batches on their way, with their sequences. Pure bookkeeping: time is an argument.
 *
 * <p>A batch keeps its sequence when it is sent again, so the broker recognises it. A batch that
 * fails for good leaves a hole in its partition's sequences. The outbox then takes no new batch
 * until the others have their answers, and goes on in the next epoch. No sequence is used twice in
 * an epoch, so no batch can be acknowledged as the duplicate of another.
 *
 * <p>The exception is a batch with invalid records. It is not written, and so neither are those
 * behind it. They may use their sequences again, once all of them are refused.
 */
final class Outbox {
  /** The broker recognises the repeats of so many appends to a partition. */
  private static final int BATCHES_MAX = 32;

  /** If a proxy cuts so many streams at the same batch, that is too large for it. */
  private static final int RESETS_MAX = 3;

  /** A batch that was refused so many times is not late for a quota. */
  private static final int REFUSALS_MAX = 3;

  /** Quotas renew a timeout only so long: the broker forgets a session after 24 hours. */
  private static final long RENEWAL_MS_MAX = Duration.ofHours(6).toMillis();

  /**
   * For so many acks after invalid records, a partition has one batch in flight. Otherwise each
   * refusal would waste a window.
   */
  private static final int CAUTIOUS_ACKS = 32;

  private static final long UNSENT = -1;

  /** A batch without a result. */
  static final class Entry {
    final Batch batch;
    private RecordBatch packed;
    private long sequence;
    private long correlationId = UNSENT;
    private int refusals;

    /** The streams that were cut while they carried only this batch. */
    private int resets;

    /** The time of its last copy, and all that was in flight with it. */
    long sentAt;

    long flyingBytes;

    /** It is certainly not written, and waits for a new sequence. */
    private boolean isParked;

    private Entry(Batch batch, RecordBatch packed) {
      this.batch = batch;
      this.packed = packed;
    }

    int size() {
      return packed.getRecords().size();
    }
  }

  /** What follows from an ack with an error. */
  enum Refusal {
    /** Everything has to be sent again on a new stream. */
    RESTART,
    /** The batch is sent again with a new sequence. */
    PARKED,
    /** The batch is out of the outbox, and has failed for good. */
    FAILED
  }

  private final List<Entry> entries = new ArrayList<>();
  private final Map<Integer, Long> sequences = new HashMap<>();
  private final Window link = new Window();
  private long nextCorrelationId;
  private int epoch;
  private boolean hasHole;
  private int caution;

  /** The session of this epoch belongs to somebody else. */
  private boolean isDisowned;

  private int session;

  /** The partitions that have taken sequences back, until their batches have new ones. */
  private final Set<Integer> rewound = new HashSet<>();

  int epoch() {
    return epoch;
  }

  /** Rises with each epoch that needs a new session id. */
  int session() {
    return session;
  }

  boolean isEmpty() {
    return entries.isEmpty();
  }

  boolean hasRoom(int window) {
    long bytes = entries.stream().mapToLong(Entry::size).sum();
    return !hasHole
        && rewound.isEmpty()
        && entries.size() < Math.min(window, BATCHES_MAX)
        && bytes < link.limit()
        && entries.stream().allMatch(this::staysRecent);
  }

  /** Acks come in any order, so their count does not say whether the broker would forget it. */
  private boolean staysRecent(Entry entry) {
    return sequences.get(entry.batch.partition) - entry.sequence < BATCHES_MAX;
  }

  void admit(Batch batch, RecordBatch packed) {
    var entry = new Entry(batch, packed);
    number(entry);
    entries.add(entry);
  }

  /** The next append for the stream; null if there is none, or the window is full. */
  ProduceAppend next(int window, long now) {
    Entry entry =
        entries.stream()
            .filter(it -> it.correlationId == UNSENT && !it.isParked)
            .filter(it -> caution == 0 || !hasPredecessor(it))
            .findFirst()
            .orElse(null);
    if (entry == null || sentCount() >= window) {
      return null;
    }
    long ahead = sentBytes();
    if (ahead >= link.limit()) {
      return null;
    }
    entry.sentAt = now;
    entry.flyingBytes = ahead + entry.size();
    entry.correlationId = nextCorrelationId++;
    return ProduceAppend.newBuilder()
        .setCorrelationId(entry.correlationId)
        .setPartition(entry.batch.partition)
        .setSequence(entry.sequence)
        .setBatch(entry.packed)
        .build();
  }

  /** Appends on the present stream without an ack. */
  long sentCount() {
    return entries.stream().filter(entry -> entry.correlationId != UNSENT).count();
  }

  /** The bytes that may hold the next ack up: the oldest batch, or a large amount of small ones. */
  long uploadBytes() {
    long first = entries.isEmpty() ? 0 : entries.getFirst().size();
    return Math.min(sentBytes(), Math.max(first, Traffic.LARGE_BYTES));
  }

  /** The size that further batches should keep. */
  int batchBytes() {
    return link.batchBytes();
  }

  /** Learns about the link from the time that a batch has taken. */
  void measure(Entry entry, long took) {
    link.acknowledge(entry.size(), entry.flyingBytes, took);
  }

  /**
   * Takes the failure of a stream for which the broker gave no reason, and sends less on the next.
   * Returns a batch that no stream can carry, which is out of the outbox then; otherwise null.
   */
  Entry cut(boolean isReset) {
    List<Entry> sent = entries.stream().filter(it -> it.correlationId != UNSENT).toList();
    if (sent.isEmpty()) {
      return null;
    }
    link.cut();
    Entry first = sent.getFirst();
    boolean isSuspect = sent.size() == 1 && !link.hasAcks() && first.size() >= Window.BYTES_MIN;
    if (!isReset || !isSuspect || ++first.resets < RESETS_MAX) {
      return null;
    }
    first.batch.isInDoubt = true;
    hasHole = entries.remove(first);
    return first;
  }

  Entry find(long correlationId) {
    return entries.stream()
        .filter(entry -> entry.correlationId == correlationId && correlationId != UNSENT)
        .findFirst()
        .orElseThrow(() -> KeldaException.protocol("an ack is about no append"));
  }

  void acknowledge(Entry entry) {
    entries.remove(entry);
    caution = Math.max(caution - 1, 0);
    renumber();
  }

  /**
   * Fails these records of a batch, by their index. The batch is out of the outbox if it has no
   * others.
   */
  void removeInvalid(Entry entry, Map<Integer, KeldaException> errors, Compression compression) {
    int partition = entry.batch.partition;
    entry.packed = entry.batch.removeInvalid(entry.packed, errors, compression);
    sequences.put(partition, entry.sequence);
    rewound.add(partition);
    caution = CAUTIOUS_ACKS;
    // Those on the stream wait for their own refusal.
    entries.stream()
        .filter(it -> it.batch.partition == partition && it.correlationId == UNSENT)
        .forEach(this::recall);
    recall(entry);
    if (entry.packed == null) {
      entries.remove(entry);
    }
    renumber();
  }

  Refusal refuse(Entry entry, KeldaException error) {
    entry.refusals++;
    boolean isOutOfOrder = error.reason() == ErrorReason.ERROR_REASON_SEQUENCE_OUT_OF_ORDER;
    if (isOutOfOrder && entry.sequence > sequences.get(entry.batch.partition)) {
      recall(entry);
      renumber();
      return Refusal.PARKED;
    }
    if (error.isRetryable() || (isOutOfOrder && hasPredecessor(entry))) {
      return Refusal.RESTART;
    }
    endEpoch(error);
    // With the token of another principal, the batch is as surely not written as behind a hole.
    boolean isNotOwned = error.reason() == ErrorReason.ERROR_REASON_SESSION_NOT_OWNED;
    if ((isOutOfOrder || isNotOwned) && !entry.batch.isInDoubt) {
      entry.isParked = true;
      entry.correlationId = UNSENT;
      return Refusal.PARKED;
    }
    entries.remove(entry);
    return Refusal.FAILED;
  }

  /** Takes an ack that refuses the whole producer: that attempt has not written its batch. */
  void discount(Entry entry) {
    entry.correlationId = UNSENT;
  }

  /** After a final error, further batches need the next epoch. */
  void endEpoch(KeldaException error) {
    hasHole = true;
    isDisowned |=
        error.reason() == ErrorReason.ERROR_REASON_SESSION_NOT_OWNED
            || error.reason() == ErrorReason.ERROR_REASON_PRODUCER_FENCED;
  }

  /** The stream is gone. The next one gets the same batches, in order, with the same sequences. */
  void restart() {
    link.restart();
    for (Entry entry : entries) {
      entry.batch.isInDoubt |= entry.correlationId != UNSENT;
      entry.correlationId = UNSENT;
    }
  }

  /**
   * Begins the next epoch if it is time to, and returns whether it was. That needs a new stream.
   */
  boolean advanceEpoch() {
    if (!hasHole || !entries.stream().allMatch(entry -> entry.isParked)) {
      return false;
    }
    hasHole = false;
    epoch++;
    session += isDisowned ? 1 : 0;
    isDisowned = false;
    sequences.clear();
    rewound.clear();
    entries.forEach(this::number);
    return true;
  }

  /** Takes out the batches that have waited since {@code since}, or longer. */
  List<Batch> expire(long since) {
    List<Entry> expired =
        entries.stream().filter(entry -> entry.batch.waitsSince <= since).toList();
    hasHole |= entries.removeAll(expired);
    return expired.stream().map(entry -> entry.batch).toList();
  }

  /** Since when the oldest batch waits. */
  long waitsSince() {
    return entries.stream().mapToLong(entry -> entry.batch.waitsSince).min().orElse(Clock.NEVER);
  }

  /** Lets the delivery timeouts begin anew, from a batch on. */
  void renew(long firstId, long now) {
    for (Entry entry : entries) {
      if (entry.batch.id >= firstId
          && entry.refusals < REFUSALS_MAX
          && now < entry.batch.bornAt + RENEWAL_MS_MAX) {
        entry.batch.waitsSince = now;
      }
    }
  }

  private long sentBytes() {
    long bytes = 0;
    for (Entry entry : entries) {
      bytes += entry.correlationId == UNSENT ? 0 : entry.size();
    }
    return bytes;
  }

  /** Whether an earlier batch of its partition has no answer, and so may be the missing one. */
  private boolean hasPredecessor(Entry entry) {
    return entries.subList(0, entries.indexOf(entry)).stream()
        .anyMatch(other -> !other.isParked && other.batch.partition == entry.batch.partition);
  }

  private void recall(Entry entry) {
    // A copy on an earlier stream may still arrive, and must not meet its sequence again.
    hasHole |= entry.batch.isInDoubt;
    entry.batch.isInDoubt = false;
    entry.isParked = true;
    entry.correlationId = UNSENT;
    entry.refusals = 0;
  }

  private void renumber() {
    if (rewound.isEmpty() || hasHole) {
      return;
    }
    var recalled = entries.stream().filter(it -> rewound.contains(it.batch.partition)).toList();
    if (recalled.stream().allMatch(entry -> entry.isParked)) {
      recalled.forEach(this::number);
      rewound.clear();
    }
  }

  private void number(Entry entry) {
    entry.sequence = sequences.merge(entry.batch.partition, 1L, Long::sum) - 1;
    entry.isParked = false;
  }
}
