package io.kelda.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.MessageLite;
import com.google.protobuf.UnsafeByteOperations;
import io.kelda.v1.Header;
import io.kelda.v1.LogRecord;
import java.time.Duration;
import java.time.Instant;
import java.util.OptionalInt;

/**
 * A record to be sent. It shares the arrays that it was given: do not change them before {@link
 * Producer#send} has returned.
 */
public final class ProducerRecord {
  private static final long NO_DELAY = -1;

  private final LogRecord message;
  private final OptionalInt partition;
  private final long delay;

  private ProducerRecord(LogRecord message, OptionalInt partition, long delay) {
    this.delay = delay;
    this.message = message;
    this.partition = partition;
  }

  /**
   * {@return a record of two texts, in UTF-8}
   *
   * @param key null: no key
   * @param value null: a tombstone
   */
  public static ProducerRecord of(String key, String value) {
    return builder().key(key).value(value).build();
  }

  /**
   * {@return a record of bytes}
   *
   * @param key null: no key
   * @param value null: a tombstone
   */
  public static ProducerRecord ofBytes(byte[] key, byte[] value) {
    return builder().key(key).value(value).build();
  }

  /**
   * {@return a record with a JSON value, as by {@link Builder#valueJson}}
   *
   * @param key null: no key
   * @param value not null
   */
  public static ProducerRecord ofJson(String key, Object value) {
    return builder().key(key).valueJson(value).build();
  }

  /**
   * {@return a record whose value is a protobuf message}
   *
   * @param key null: no key
   * @param value not null
   */
  public static ProducerRecord ofProtobuf(String key, MessageLite value) {
    return builder().key(key).valueProtobuf(value).build();
  }

  /** {@return a builder of a record, which has no key and no value at first} */
  public static Builder builder() {
    return new Builder();
  }

  /** {@return the record as the generated message; a delay counts from this call} */
  public LogRecord message() {
    if (delay == NO_DELAY) {
      return message;
    }
    return message.toBuilder().setDeliverAtMs(System.currentTimeMillis() + delay).build();
  }

  /** {@return its partition, if one was chosen} */
  public OptionalInt partition() {
    return partition;
  }

  /** The parts of a record. */
  public static final class Builder {
    /** Beyond the limit of any topic, and far from an overflow. */
    private static final Duration TOO_FAR = Duration.ofDays(1_000);

    private final LogRecord.Builder message = LogRecord.newBuilder();
    private OptionalInt partition = OptionalInt.empty();
    private long delay = NO_DELAY;

    private Builder() {}

    /**
     * Sets the key. Records with equal keys go to the same partition.
     *
     * @param key null: no key, which differs from an empty one
     * @return this builder
     */
    public Builder key(byte[] key) {
      if (key == null) {
        message.clearKey();
      } else {
        message.setKey(UnsafeByteOperations.unsafeWrap(key));
      }
      return this;
    }

    /**
     * Sets the key to a text in UTF-8.
     *
     * @param key null: no key
     * @return this builder
     */
    public Builder key(String key) {
      return key(key == null ? null : key.getBytes(UTF_8));
    }

    /**
     * Sets the value.
     *
     * @param value null: a tombstone
     * @return this builder
     */
    public Builder value(byte[] value) {
      if (value == null) {
        message.clearValue();
      } else {
        message.setValue(UnsafeByteOperations.unsafeWrap(value));
      }
      return this;
    }

    /**
     * Sets the value to a text in UTF-8.
     *
     * @param value null: a tombstone
     * @return this builder
     */
    public Builder value(String value) {
      return value(value == null ? null : value.getBytes(UTF_8));
    }

    /**
     * Sets the value to an object as JSON, which Gson writes.
     *
     * @param value not null; a string becomes a JSON string, with quotes
     * @return this builder
     * @throws IllegalArgumentException if Gson cannot write it
     */
    public Builder valueJson(Object value) {
      return value(JsonValues.write(value));
    }

    /**
     * Sets the value to a protobuf message in its binary form.
     *
     * @param value not null
     * @return this builder
     */
    public Builder valueProtobuf(MessageLite value) {
      return value(value.toByteArray());
    }

    /**
     * Adds a header. A record has at most 64.
     *
     * @param key at most 255 bytes; it may occur several times
     * @param value any bytes
     * @return this builder
     */
    public Builder header(String key, byte[] value) {
      message.addHeaders(
          Header.newBuilder().setKey(key).setValue(UnsafeByteOperations.unsafeWrap(value)));
      return this;
    }

    /**
     * Says when the event happened.
     *
     * @param time by default, the time of the append
     * @return this builder
     */
    public Builder timestamp(Instant time) {
      message.setTimestampMs(time.toEpochMilli());
      return this;
    }

    /**
     * Keeps the record from queues until a time. To check that, {@link Producer#send} asks for the
     * topic's retention once a minute, and waits up to 9 s for it. Without an answer, a time beyond
     * the retention fails the whole batch.
     *
     * @param time at most 366 days ahead, and within the topic's retention; otherwise the record
     *     fails with INVALID_ARGUMENT
     * @return this builder
     */
    public Builder deliverAt(Instant time) {
      message.setDeliverAtMs(time.toEpochMilli());
      return this;
    }

    /**
     * As {@link #deliverAt}, at a time after the send, by the clock of the program.
     *
     * @param delay 0 or more, and within the same limits
     * @return this builder
     */
    public Builder delay(Duration delay) {
      if (delay.isNegative()) {
        throw new IllegalArgumentException("a delay must not be negative: " + delay);
      }
      this.delay = (delay.compareTo(TOO_FAR) > 0 ? TOO_FAR : delay).toMillis();
      return this;
    }

    /**
     * Lets queues drop the record when it has been due for so long.
     *
     * @param ttl at least 1 ms
     * @return this builder
     */
    public Builder ttl(Duration ttl) {
      if (ttl.toMillis() < 1) {
        throw new IllegalArgumentException("a ttl must be at least 1 ms");
      }
      message.setTtlMs(ttl.toMillis());
      return this;
    }

    /**
     * Chooses the partition, whatever the key.
     *
     * @param partition from 0
     * @return this builder
     */
    public Builder partition(int partition) {
      this.partition = OptionalInt.of(partition);
      return this;
    }

    /**
     * {@return the record}
     *
     * @throws IllegalArgumentException if it has both a delay and a time of delivery
     */
    public ProducerRecord build() {
      if (delay != NO_DELAY && message.hasDeliverAtMs()) {
        throw new IllegalArgumentException("give a record a delay or a deliverAt, not both");
      }
      return new ProducerRecord(message.build(), partition, delay);
    }
  }
}
