package io.kelda.client;

import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kelda.v1.TransactAck;
import io.kelda.v1.TransactCommit;
import io.kelda.v1.TransactCondition;
import io.kelda.v1.TransactRequest;
import io.kelda.v1.TransactResponse;
import io.kelda.v1.TransactionServiceGrpc;
import java.util.List;

/**
 * One request that appends records, commits offsets and acks records if all its conditions hold:
 * all of it, or none. {@link TransactRequest} has its limits. A member has a {@link Transformer}
 * for this.
 */
public final class Transaction {
  private static final int REQUEST_BYTES_MAX = 16 << 20;

  private final Admin admin;
  private final TransactRequest.Builder request = TransactRequest.newBuilder();

  Transaction(Admin admin) {
    this.admin = admin;
  }

  /**
   * Adds a condition.
   *
   * @param condition on the end of a partition, or on a key
   * @return this builder
   */
  public Transaction condition(TransactCondition condition) {
    request.addConditions(condition);
    return this;
  }

  /**
   * Adds an offset to commit.
   *
   * @param commit for a consumer group in LOG mode
   * @return this builder
   */
  public Transaction offset(TransactCommit commit) {
    request.addCommits(commit);
    return this;
  }

  /**
   * Adds an ack.
   *
   * @param ack of leased records
   * @return this builder
   */
  public Transaction ack(TransactAck ack) {
    request.addAcks(ack);
    return this;
  }

  /**
   * Makes a repeat harmless, also by another process.
   *
   * @param key 1 to 255 bytes that stand for this request
   * @return this builder
   */
  public Transaction idempotencyKey(String key) {
    request.setIdempotencyKey(Append.checkedKey(key));
    return this;
  }

  /**
   * Locks the end of each partition that gets records until they are visible.
   *
   * @return this builder
   */
  public Transaction ordered() {
    request.setOrdered(true);
    return this;
  }

  /**
   * Sends the request, and waits for its result. After an unknown outcome, it is repeated if it has
   * an idempotency key, an offset or an ack.
   *
   * @param outputs those with the same topic and partition keep their order
   * @return where they are; an offset is -1 if the broker no longer knows it
   * @throws KeldaException ALREADY_SETTLED if an input is done, perhaps by an earlier attempt.
   *     After a retryable error, the transaction may have committed
   */
  public Appended send(List<Output> outputs) {
    Worker.setUnsentOutputs(false);
    List<Outputs.Encoded> encoded = Outputs.encode(outputs, Tracing.create());
    return Tracing.orUntraced(this::sendEncoded, encoded, () -> Outputs.untraced(encoded));
  }

  private Appended sendEncoded(List<Outputs.Encoded> outputs) {
    TransactRequest.Builder sent = request.clone();
    List<List<Integer>> indexes = Outputs.addTo(sent, outputs);
    TransactResponse response = transact(admin, sent.build());
    if (response.getAppendsCount() != indexes.size()) {
      throw KeldaException.protocol("a response lacks a record that was sent");
    }
    var receipts = new Receipt[outputs.size()];
    for (int append = 0; append < indexes.size(); append++) {
      List<Integer> own = indexes.get(append);
      Appended part = Append.placed(response.getAppends(append).getPartitionsList(), own.size());
      for (int place = 0; place < own.size(); place++) {
        receipts[own.get(place)] = part.receipts().get(place);
      }
    }
    return new Appended(List.of(receipts), response.getDuplicate());
  }

  /** Settled input is refused, so a commit or an ack makes a repeat harmless. */
  static TransactResponse transact(Admin admin, TransactRequest request) {
    if (request.getSerializedSize() > REQUEST_BYTES_MAX) {
      throw KeldaException.invalid("a transaction has at most 16 MiB: write less at a time");
    }
    boolean hasInputs = request.getCommitsCount() + request.getAcksCount() > 0;
    boolean isIdempotent = hasInputs || !request.getIdempotencyKey().isEmpty();
    return call(admin, TransactionServiceGrpc.getTransactMethod(), request, isIdempotent);
  }

  /** Says what to do if a node lacks the service of the call. */
  static <Q, R> R call(
      Admin admin, MethodDescriptor<Q, R> method, Q request, boolean isIdempotent) {
    try {
      return isIdempotent ? admin.repeat(method, request) : admin.call(method, request);
    } catch (KeldaException e) {
      boolean isOld = e.code() == Status.Code.UNIMPLEMENTED;
      throw isOld ? KeldaException.ignored("call " + method.getBareMethodName()) : e;
    }
  }
}
