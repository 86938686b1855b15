package io.kelda.client;

import com.google.protobuf.ByteString;
import io.kelda.v1.LogRecord;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The newest record of each present key. No I/O. */
final class Rows {
  /** Any thread may read it without a lock. */
  final Map<ByteString, StoredRecord> records = new ConcurrentHashMap<>();

  /** The keys of each partition in the order of their offsets, so that a trim needs no scan. */
  private final Map<Integer, Set<ByteString>> keys = new HashMap<>();

  /** Takes the next record of a partition. */
  synchronized void apply(StoredRecord read) {
    if (!read.message().hasKey()) {
      return;
    }
    StoredRecord record = detached(read);
    ByteString key = record.message().getKey();
    boolean isPresent = record.message().hasValue();
    StoredRecord old = isPresent ? records.put(key, record) : records.remove(key);
    if (old != null) {
      keysOf(old.partition()).remove(key);
    }
    if (isPresent) {
      keysOf(record.partition()).add(key);
    }
  }

  /** Drops the keys whose records are before the start of their partition. */
  synchronized void trim(int partition, long start) {
    for (var oldest = keysOf(partition).iterator(); oldest.hasNext(); ) {
      ByteString key = oldest.next();
      if (records.get(key).offset() >= start) {
        return;
      }
      records.remove(key);
      oldest.remove();
    }
  }

  private Set<ByteString> keysOf(int partition) {
    return keys.computeIfAbsent(partition, it -> new LinkedHashSet<>());
  }

  /** Without copies, one record would keep its whole batch in memory. */
  private static StoredRecord detached(StoredRecord it) {
    LogRecord.Builder message = it.message().toBuilder().setKey(copy(it.message().getKey()));
    if (message.hasValue()) {
      message.setValue(copy(message.getValue()));
    }
    message.getHeadersBuilderList().forEach(header -> header.setValue(copy(header.getValue())));
    return new StoredRecord(
        it.topic(), it.partition(), it.offset(), it.attempt(), it.timestamp(), message.build());
  }

  private static ByteString copy(ByteString bytes) {
    return ByteString.copyFrom(bytes.asReadOnlyByteBuffer());
  }
}
