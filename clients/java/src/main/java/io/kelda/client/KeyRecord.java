package io.kelda.client;

import io.kelda.v1.KeyEntry;
import io.kelda.v1.LogRecord;
import java.time.Instant;
import java.util.Optional;

/** A record of a key, with its revision. */
public final class KeyRecord {
  private final KeyEntry entry;
  private final StoredRecord record;

  KeyRecord(String topic, KeyEntry entry) {
    this.entry = entry;
    var message =
        LogRecord.newBuilder().setKey(entry.getKey()).addAllHeaders(entry.getHeadersList());
    if (entry.hasValue()) {
      message.setValue(entry.getValue());
    }
    Instant time = Instant.ofEpochMilli(entry.getTimestampMs());
    record =
        new StoredRecord(
            topic, entry.getPartition(), entry.getRevision(), 1, time, message.build());
  }

  /** {@return the key, the value and the headers; a deletion has no value} */
  public StoredRecord record() {
    return record;
  }

  /** {@return its offset; the revisions of a key rise, but are not consecutive, and 0 is one} */
  public long revision() {
    return record.offset();
  }

  /** {@return when its time to live ends, if it has one} */
  public Optional<Instant> expireTime() {
    return entry.hasExpireTimeMs()
        ? Optional.of(Instant.ofEpochMilli(entry.getExpireTimeMs()))
        : Optional.empty();
  }

  /** {@return whether it is the deletion that has ended a time to live} */
  public boolean isExpired() {
    return entry.getExpired();
  }

  /** {@return as {@link StoredRecord#toString}} */
  @Override
  public String toString() {
    return record.toString();
  }
}
