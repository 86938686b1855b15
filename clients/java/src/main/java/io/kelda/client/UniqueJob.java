package io.kelda.client;

import io.kelda.v1.AddJobRequest;
import io.kelda.v1.AddJobResponse;
import io.kelda.v1.JobServiceGrpc;
import io.kelda.v1.LogRecord;

/** One request that appends a job, unless one with its unique key waits or runs in a queue. */
public final class UniqueJob {
  private final Admin admin;
  private final AddJobRequest.Builder request = AddJobRequest.newBuilder();

  UniqueJob(Admin admin, String topic, String group, String uniqueKey) {
    this.admin = admin;
    request.setTopic(topic).setGroup(group).setUniqueKey(uniqueKey);
  }

  /**
   * Lets the client repeat the request after an unknown outcome.
   *
   * @param key 1 to 255 bytes that stand for this request
   * @return this builder
   */
  public UniqueJob idempotencyKey(String key) {
    request.setIdempotencyKey(Append.checkedKey(key));
    return this;
  }

  /**
   * Sends the request, and waits for its result.
   *
   * @param record the job, without a partition of its own
   * @return whether it was added, and the place of the job that holds the key
   */
  public AddJobResponse send(ProducerRecord record) {
    if (record.partition().isPresent()) {
      throw KeldaException.invalid("the key of a unique job chooses its partition: name none");
    }
    var encoded = Outputs.encode(request.getTopic(), record, Tracing.create());
    return Tracing.orUntraced(this::add, encoded.record(), encoded::plain);
  }

  private AddJobResponse add(LogRecord record) {
    AddJobRequest sent = request.clone().setRecord(record).build();
    boolean isIdempotent = !sent.getIdempotencyKey().isEmpty();
    return Transaction.call(admin, JobServiceGrpc.getAddJobMethod(), sent, isIdempotent);
  }
}
