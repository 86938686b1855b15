package io.kelda.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GetKeyRequest;
import io.kelda.v1.ListKeyRevisionsRequest;
import io.kelda.v1.ListKeysRequest;
import io.kelda.v1.LogRecord;
import io.kelda.v1.PutKeyResponse;
import io.kelda.v1.TableServiceGrpc;
import io.kelda.v1.WatchKeysRequest;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;

/**
 * Reads and writes by key, in a topic with {@code key_index}. Gets, puts and deletes are
 * linearizable, and no retry stores a write twice.
 *
 * <p>Each method blocks, and throws {@link KeldaException}. A write that has failed with a
 * retryable error may have been stored. Threads may share it, and it needs no close.
 */
public final class KeyValue {
  private final Nodes nodes;
  private final Admin admin;
  private final Writers writers;
  private final String topic;

  KeyValue(Nodes nodes, Writers writers, String topic) {
    this.nodes = nodes;
    this.admin = new Admin(nodes);
    this.writers = writers;
    this.topic = Objects.requireNonNull(topic);
  }

  /**
   * Reads a key.
   *
   * @param key any bytes; may be empty
   * @return its newest record, unless it is absent
   */
  public Optional<KeyRecord> get(byte[] key) {
    var request = GetKeyRequest.newBuilder().setTopic(topic).setKey(ByteString.copyFrom(key));
    try {
      var response = admin.repeat(TableServiceGrpc.getGetKeyMethod(), request.build());
      return Optional.of(new KeyRecord(topic, response.getEntry()));
    } catch (KeldaException e) {
      if (e.reason() == ErrorReason.ERROR_REASON_KEY_NOT_FOUND) {
        return Optional.empty();
      }
      throw e;
    }
  }

  /**
   * As {@link #get(byte[])}.
   *
   * @param key a text, in UTF-8
   * @return its newest record, unless it is absent
   */
  public Optional<KeyRecord> get(String key) {
    return get(key.getBytes(UTF_8));
  }

  /**
   * Writes a key.
   *
   * @param record a key and a value, and perhaps headers and a ttl, after which the broker deletes
   *     the key
   * @return the new revision, which may be 0
   */
  public long put(ProducerRecord record) {
    return put(record, KeyCondition.NONE);
  }

  /**
   * Writes a key if a condition holds.
   *
   * @param record as in {@link #put(ProducerRecord)}
   * @param condition the condition
   * @return the new revision, which may be 0
   */
  public long put(ProducerRecord record, KeyCondition condition) {
    LogRecord plain = record.message();
    if (!plain.hasKey() || !plain.hasValue()) {
      throw KeldaException.invalid("a put needs a key and a value");
    }
    if (record.partition().isPresent() || plain.hasTimestampMs() || plain.hasDeliverAtMs()) {
      throw KeldaException.invalid("a put takes no partition, timestamp or time of delivery");
    }
    var request = condition.put().setTopic(topic).setKey(plain.getKey()).setValue(plain.getValue());
    if (plain.hasTtlMs()) {
      request.setTtlMs(plain.getTtlMs());
    }
    // The caller gets the error, so this result counts none as unseen.
    var spanEnd = new Result<Receipt>((Unseen.Source) null);
    LogRecord traced = Tracing.create().send(topic, plain, spanEnd);
    boolean fits = traced.getHeadersCount() <= Append.HEADERS_MAX;
    var method = TableServiceGrpc.getPutKeyMethod();
    Function<LogRecord, PutKeyResponse> write =
        sent -> {
          request.clearHeaders().addAllHeaders(sent.getHeadersList());
          return writers.write(nodes, method, it -> request.setWriter(it).build());
        };
    try {
      var response = Tracing.orUntraced(write, fits ? traced : plain, () -> plain);
      spanEnd.complete(new Receipt(response.getPartition(), response.getRevision()));
      return response.getRevision();
    } catch (KeldaException e) {
      spanEnd.completeExceptionally(e);
      throw e;
    }
  }

  /**
   * Deletes a key, also an absent one.
   *
   * @param key any bytes; may be empty
   * @return the revision of the tombstone
   */
  public long delete(byte[] key) {
    return delete(key, KeyCondition.NONE);
  }

  /**
   * As {@link #delete(byte[])}.
   *
   * @param key a text, in UTF-8
   * @return the revision of the tombstone
   */
  public long delete(String key) {
    return delete(key.getBytes(UTF_8));
  }

  /**
   * Deletes a key if a condition holds.
   *
   * @param key any bytes; may be empty
   * @param condition the condition
   * @return the revision of the tombstone
   */
  public long delete(byte[] key, KeyCondition condition) {
    var request = condition.delete().setTopic(topic).setKey(ByteString.copyFrom(key));
    var method = TableServiceGrpc.getDeleteKeyMethod();
    return writers.write(nodes, method, it -> request.setWriter(it).build()).getRevision();
  }

  /**
   * As {@link #delete(byte[], KeyCondition)}.
   *
   * @param key a text, in UTF-8
   * @param condition the condition
   * @return the revision of the tombstone
   */
  public long delete(String key, KeyCondition condition) {
    return delete(key.getBytes(UTF_8), condition);
  }

  /**
   * Lists the present keys with a prefix. It scans the topic; a key that changes meanwhile may come
   * again.
   *
   * @param prefix any bytes; may be empty
   * @return the entries, which an iterator reads page by page
   */
  public Iterable<KeyRecord> list(byte[] prefix) {
    var request =
        ListKeysRequest.newBuilder().setTopic(topic).setPrefix(ByteString.copyFrom(prefix)).build();
    return () -> KeyPages.of(admin, request.toBuilder());
  }

  /**
   * As {@link #list(byte[])}.
   *
   * @param prefix a text, in UTF-8
   * @return the entries, which an iterator reads page by page
   */
  public Iterable<KeyRecord> list(String prefix) {
    return list(prefix.getBytes(UTF_8));
  }

  /**
   * Lists the records of a key since it was last absent, oldest first. On a compacted topic, a key
   * has only its newest record.
   *
   * @param key any bytes; may be empty
   * @param after only those with a higher revision; -1 for all
   * @return the entries, which an iterator reads page by page
   */
  public Iterable<KeyRecord> revisions(byte[] key, long after) {
    Check.range("after", after, -1, Long.MAX_VALUE);
    var request =
        ListKeyRevisionsRequest.newBuilder().setTopic(topic).setKey(ByteString.copyFrom(key));
    var first = (after < 0 ? request : request.setAfterRevision(after)).build();
    return () -> KeyPages.of(admin, first.toBuilder());
  }

  /**
   * As {@link #revisions(byte[], long)}.
   *
   * @param key a text, in UTF-8
   * @param after only those with a higher revision; -1 for all
   * @return the entries, which an iterator reads page by page
   */
  public Iterable<KeyRecord> revisions(String key, long after) {
    return revisions(key.getBytes(UTF_8), after);
  }

  /**
   * Watches one key.
   *
   * @param key any bytes; may be empty
   * @return the open watch
   */
  public KeyWatch watch(byte[] key) {
    var request = WatchKeysRequest.newBuilder().setTopic(topic);
    return new KeyWatch(nodes, request.setKey(ByteString.copyFrom(key)));
  }

  /**
   * As {@link #watch(byte[])}.
   *
   * @param key a text, in UTF-8
   * @return the open watch
   */
  public KeyWatch watch(String key) {
    return watch(key.getBytes(UTF_8));
  }

  /**
   * Watches the keys with a prefix.
   *
   * @param prefix any bytes; may be empty
   * @return the open watch
   */
  public KeyWatch watchPrefix(byte[] prefix) {
    var request = WatchKeysRequest.newBuilder().setTopic(topic);
    return new KeyWatch(nodes, request.setPrefix(ByteString.copyFrom(prefix)));
  }

  /**
   * As {@link #watchPrefix(byte[])}.
   *
   * @param prefix a text, in UTF-8
   * @return the open watch
   */
  public KeyWatch watchPrefix(String prefix) {
    return watchPrefix(prefix.getBytes(UTF_8));
  }
}
