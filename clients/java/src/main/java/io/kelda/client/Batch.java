package io.kelda.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedOutputStream;
import com.google.protobuf.UnsafeByteOperations;
import io.kelda.v1.LogRecord;
import io.kelda.v1.RecordBatch;
import io.kelda.v1.RecordSet;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/** Records for one partition, encoded as they come, and their results. */
final class Batch {
  /** About the memory of a record's future, so that tiny records fill the buffer, too. */
  static final int RECORD_OVERHEAD_BYTES = 64;

  final long id;
  final int partition;
  final long bornAt;

  /** Since when its delivery timeout runs. */
  long waitsSince;

  /** An earlier stream may have written it. */
  boolean isInDoubt;

  /** Its first record could have gone to any partition. */
  boolean isSticky;

  private volatile List<Result<Receipt>> results = new ArrayList<>();
  private byte[] buffer = new byte[0];
  private int size;
  private int invalidCount;

  Batch(long id, int partition, long now) {
    this.id = id;
    this.partition = partition;
    this.bornAt = now;
    this.waitsSince = now;
  }

  /** Bytes that a record takes in a batch. */
  static int sizeOf(LogRecord record) {
    return CodedOutputStream.computeMessageSize(RecordSet.RECORDS_FIELD_NUMBER, record);
  }

  void add(LogRecord record, Result<Receipt> result) {
    int length = sizeOf(record);
    if (size + length > buffer.length) {
      buffer = Arrays.copyOf(buffer, Math.max(size + length, 2 * buffer.length));
    }
    try {
      CodedOutputStream.newInstance(buffer, size, length)
          .writeMessage(RecordSet.RECORDS_FIELD_NUMBER, record);
    } catch (IOException e) {
      throw new AssertionError("the buffer has room for the record", e);
    }
    size += length;
    results.add(result);
  }

  int size() {
    return size;
  }

  int count() {
    return results.size();
  }

  long pendingCount() {
    return results.stream().filter(result -> !result.isDone()).count();
  }

  /** Its share of the producer's buffer. */
  long weight() {
    return size + (long) RECORD_OVERHEAD_BYTES * (count() + invalidCount);
  }

  /** After this, the batch takes no more records. */
  RecordBatch pack(Compression compression) {
    ByteString content = UnsafeByteOperations.unsafeWrap(buffer, 0, size);
    buffer = null;
    return Batches.packEncoded(content, count(), compression);
  }

  /**
   * Fails some of the packed records, by their index. Returns the others; null if there are none.
   */
  RecordBatch removeInvalid(
      RecordBatch packed, Map<Integer, KeldaException> errors, Compression compression) {
    List<LogRecord> records = Batches.unpack(packed);
    var rest = RecordSet.newBuilder();
    var kept = new ArrayList<Result<Receipt>>();
    for (int index = 0; index < records.size(); index++) {
      if (errors.containsKey(index)) {
        results.get(index).fail(errors.get(index));
        invalidCount++;
      } else {
        rest.addRecords(records.get(index));
        kept.add(results.get(index));
      }
    }
    // A new list, because another thread may be counting the old one.
    results = kept;
    return kept.isEmpty()
        ? null
        : Batches.packEncoded(rest.build().toByteString(), kept.size(), compression);
  }

  void succeed(long baseOffset) {
    for (int index = 0; index < results.size(); index++) {
      results.get(index).complete(new Receipt(partition, baseOffset + index));
    }
  }

  void fail(KeldaException error) {
    results.forEach(result -> result.fail(error));
  }
}
