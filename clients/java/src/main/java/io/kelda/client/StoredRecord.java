package io.kelda.client;

import com.google.protobuf.Parser;
import io.grpc.Status;
import io.kelda.v1.Header;
import io.kelda.v1.LogRecord;
import java.io.IOException;
import java.time.Instant;
import java.util.List;

/**
 * A record that was read. One of a reader shares the memory of its whole batch: to keep a few out
 * of many, keep their {@link #value()}.
 *
 * @param topic its topic
 * @param partition its partition
 * @param offset its offset
 * @param attempt in a queue, how many times it was delivered, this time included; otherwise 1
 * @param timestamp when the event happened; the time of the append if the producer gave none
 * @param message the generated message, which gives key and value without a copy
 */
public record StoredRecord(
    String topic, int partition, long offset, int attempt, Instant timestamp, LogRecord message) {
  /** {@return a copy of the key; null if there is none} */
  public byte[] key() {
    return message.hasKey() ? message.getKey().toByteArray() : null;
  }

  /** {@return a copy of the value; null for a tombstone} */
  public byte[] value() {
    return message.hasValue() ? message.getValue().toByteArray() : null;
  }

  /** {@return the key as UTF-8; null if there is none} */
  public String keyText() {
    return message.hasKey() ? message.getKey().toStringUtf8() : null;
  }

  /** {@return the value as UTF-8; null for a tombstone} */
  public String valueText() {
    return message.hasValue() ? message.getValue().toStringUtf8() : null;
  }

  /**
   * {@return the value as JSON, which Gson reads; null for a tombstone}
   *
   * @param <T> type of the value
   * @param type such as a record class, or {@code JsonElement} for any JSON
   * @throws KeldaException INVALID_ARGUMENT if the value has another form
   */
  public <T> T valueJson(Class<T> type) {
    try {
      return message.hasValue() ? JsonValues.read(message.getValue(), type) : null;
    } catch (IOException e) {
      throw undecodable(e);
    }
  }

  /**
   * {@return the value as a protobuf message; null for a tombstone}
   *
   * @param <T> type of the value
   * @param parser such as {@code Order.parser()}
   * @throws KeldaException INVALID_ARGUMENT if the value has another form
   */
  public <T> T valueProtobuf(Parser<T> parser) {
    try {
      return message.hasValue() ? parser.parseFrom(message.getValue()) : null;
    } catch (IOException e) {
      throw undecodable(e);
    }
  }

  /** {@return the headers in their order} */
  public List<Header> headers() {
    return message.getHeadersList();
  }

  /** {@return topic, partition and offset, but no content, which logs should not get} */
  @Override
  public String toString() {
    return topic + "/" + partition + "@" + offset;
  }

  private KeldaException undecodable(IOException cause) {
    String text = "cannot decode the value of " + this + ": " + cause.getMessage();
    return new KeldaException(Status.Code.INVALID_ARGUMENT, text, cause);
  }
}
