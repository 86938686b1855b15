package io.kelda.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.kelda.v1.ErrorReason;
import io.kelda.v1.LogRecord;
import io.kelda.v1.PartitionAck;
import io.kelda.v1.ProduceRequest;
import io.kelda.v1.ProduceResponse;
import io.kelda.v1.ProduceServiceGrpc;
import io.kelda.v1.RecordSet;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.function.Predicate;

/**
 * One request that stores records. Those of one partition are stored next to each other, all or
 * none. It keeps no order with the records of a {@link Producer}, which is faster for a flow of
 * records.
 */
public final class Append {
  private static final int KEY_BYTES_MAX = 255;
  static final int HEADERS_MAX = 64;

  private final Nodes nodes;
  private final ProduceRequest.Builder request = ProduceRequest.newBuilder();

  Append(Nodes nodes, String topic) {
    this.nodes = nodes;
    request.setTopic(topic);
  }

  /**
   * Chooses the partition of all records. By default the key of each record chooses, and those
   * without a key go to one partition together.
   *
   * @param partition from 0
   * @return this builder
   */
  public Append partition(int partition) {
    Check.range("partition", partition, 0, Integer.MAX_VALUE);
    request.setPartition(partition);
    return this;
  }

  /**
   * Makes a repeat harmless, also by another process, for the topic's idempotency window of by
   * default 2 minutes. A request with this key and other records fails with IDEMPOTENCY_KEY_REUSED.
   *
   * @param key 1 to 255 bytes that stand for this request, such as the id of an order
   * @return this builder
   */
  public Append idempotencyKey(String key) {
    request.setIdempotencyKey(checkedKey(key));
    return this;
  }

  /**
   * Stores the records only if the first gets this offset, and otherwise fails with
   * EXPECTED_OFFSET_MISMATCH. It needs a {@link #partition}.
   *
   * @param offset from 0
   * @return this builder
   */
  public Append expectedOffset(long offset) {
    Check.range("expectedOffset", offset, 0, Long.MAX_VALUE);
    request.setExpectedOffset(offset);
    return this;
  }

  /**
   * Sends the request, and waits for its result. With an idempotency key it is repeated within the
   * client's timeout; otherwise only if it surely had no effect.
   *
   * @param records at least one; none may have a partition of its own
   * @return where they are
   * @throws KeldaException after UNAVAILABLE or DEADLINE_EXCEEDED, the records may be stored. After
   *     any error, those of some partitions may be
   */
  public Appended send(List<ProducerRecord> records) {
    if (records.isEmpty() || records.stream().anyMatch(it -> it.partition().isPresent())) {
      throw KeldaException.invalid(
          "an append needs at least one record, and takes the partition from its own setting");
    }
    if (request.hasExpectedOffset() && !request.hasPartition()) {
      throw KeldaException.invalid("an expected offset needs a partition");
    }
    Tracing tracing = Tracing.create();
    List<LogRecord> plain = records.stream().map(ProducerRecord::message).toList();
    List<LogRecord> traced = new ArrayList<>();
    var spanEnds = new ArrayList<Result<Receipt>>();
    for (LogRecord record : plain) {
      // The caller gets the error, so these results count none as unseen.
      var end = new Result<Receipt>((Unseen.Source) null);
      spanEnds.add(end);
      LogRecord sent = tracing.send(request.getTopic(), record, end);
      traced.add(sent.getHeadersCount() > HEADERS_MAX ? record : sent);
    }
    try {
      ProduceResponse response = Tracing.orUntraced(this::produce, traced, () -> plain);
      Appended appended = placed(response.getPartitionsList(), plain.size());
      for (int index = 0; index < plain.size(); index++) {
        spanEnds.get(index).complete(appended.receipts().get(index));
      }
      return appended;
    } catch (KeldaException e) {
      spanEnds.forEach(end -> end.completeExceptionally(e));
      throw e;
    }
  }

  static String checkedKey(String key) {
    Check.range("the bytes of an idempotency key", key.getBytes(UTF_8).length, 1, KEY_BYTES_MAX);
    return key;
  }

  private ProduceResponse produce(List<LogRecord> records) {
    ProduceRequest sent =
        request.clone().setRecordSet(RecordSet.newBuilder().addAllRecords(records)).build();
    Predicate<KeldaException> isSafe = null;
    if (sent.getIdempotencyKey().isEmpty()) {
      // Of several shares, some may be written although the error of another had no effect.
      boolean isOneShare = sent.hasPartition() || records.size() == 1;
      isSafe = isOneShare ? Admin::hadNoEffect : Append::wasNotAdmitted;
    }
    var method = ProduceServiceGrpc.getProduceMethod();
    try (var link = new Link<>(nodes, method, sent, new Signal(), isSafe)) {
      return link.await(sent);
    }
  }

  private static boolean wasNotAdmitted(KeldaException error) {
    return Admin.wasNotAuthenticated(error)
        || error.reason() == ErrorReason.ERROR_REASON_QUOTA_EXCEEDED;
  }

  /** Gives each record its place in the share of its partition. */
  static Appended placed(List<PartitionAck> shares, int count) {
    var receipts = new Receipt[count];
    for (PartitionAck share : shares) {
      for (int place = 0; place < share.getRecordCount(); place++) {
        int index = place < share.getRecordIndexesCount() ? share.getRecordIndexes(place) : place;
        if (index < 0 || index >= count) {
          throw KeldaException.protocol("a response names a record that was not sent");
        }
        long offset = share.hasBaseOffset() ? share.getBaseOffset() + place : -1;
        receipts[index] = new Receipt(share.getPartition(), offset);
      }
    }
    if (Arrays.asList(receipts).contains(null)) {
      throw KeldaException.protocol("a response lacks a record that was sent");
    }
    boolean isDuplicate = shares.stream().allMatch(PartitionAck::getDuplicate);
    return new Appended(List.of(receipts), isDuplicate);
  }
}
