import io.kelda.client.Admin;
import io.kelda.client.Client;
import io.kelda.client.HandlerContext;
import io.kelda.client.Member;
import io.kelda.client.NackException;
import io.kelda.client.ProducerRecord;
import io.kelda.client.StoredRecord;
import io.kelda.client.TestBroker;
import io.kelda.v1.DescribeRecordRequest;
import io.kelda.v1.PreviewTrimRequest;
import io.kelda.v1.RecordState;
import io.kelda.v1.RedeliveryCause;
import io.kelda.v1.RetryDeadLettersRequest;
import java.time.Duration;
import java.util.List;

/**
 * Tries a batch worker on a throw-away broker. It needs TEST_KELDA_BINARY, or kelda on the PATH.
 */
public final class BatchWorker {
  private record Order(String item) {}

  private BatchWorker() {}

  public static void main(String[] arguments) throws InterruptedException {
    try (var broker = TestBroker.start();
        var client = Client.builder(broker.address()).build()) {
      Admin admin = client.admin();
      admin.createTopic("orders", 1);
      // The close raises the error of a record that was not stored.
      try (var producer = client.producer("orders").open()) {
        for (String item : List.of("anvil", "bucket", "rope")) {
          producer.send(ProducerRecord.ofJson("ada", new Order(item)));
        }
      }
      Member worker =
          client
              .member("shipping", "orders")
              .mode(Member.Mode.QUEUE)
              .attemptsMax(2)
              .startBatch(10, BatchWorker::ship);
      await(admin, 0, RecordState.RECORD_STATE_DEAD_LETTER);
      var retry = RetryDeadLettersRequest.newBuilder().setGroup("shipping").build();
      System.out.println("retried " + admin.retryDeadLetters(retry));
      for (int offset = 0; offset < 3; offset++) {
        await(admin, offset, RecordState.RECORD_STATE_DONE);
      }
      worker.close();

      client.producer("orders").open().send(ProducerRecord.ofJson("ada", new Order("nail"))).join();
      var trim = PreviewTrimRequest.newBuilder().setTopic("orders");
      trim.addPartitionsBuilder().setBeforeOffset(4);
      System.out.println(
          "a trim would lose " + admin.previewTrim(trim.build()).get(0).getRecords());
    }
    System.out.println("brokers left: " + ProcessHandle.current().children().count());
  }

  /** An anvil fails its batch until an operator has put it back. */
  private static void ship(List<StoredRecord> records, HandlerContext context) {
    for (StoredRecord record : records) {
      boolean isApproved = context.lastCause(record) == RedeliveryCause.REDELIVERY_CAUSE_REDRIVEN;
      if (record.valueJson(Order.class).item().equals("anvil") && !isApproved) {
        throw new NackException("too heavy", Duration.ofMillis(10));
      }
    }
    records.forEach(it -> System.out.println("shipped " + it.valueJson(Order.class).item()));
  }

  private static void await(Admin admin, long offset, RecordState state)
      throws InterruptedException {
    var record =
        DescribeRecordRequest.newBuilder()
            .setGroup("shipping")
            .setTopic("orders")
            .setOffset(offset)
            .build();
    while (admin.listGroups("shipping").isEmpty()
        || admin.describeRecord(record).getState() != state) {
      Thread.sleep(20);
    }
  }
}
