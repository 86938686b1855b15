package io.kelda.client;

import static io.kelda.client.Fixtures.assertFails;
import static io.kelda.client.Fixtures.async;
import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.ProduceRequest;
import io.kelda.v1.ProduceResponse;
import io.kelda.v1.ProduceServiceGrpc;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Single requests with records, against a scripted broker. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class AppendTest {
  private static final ProducerRecord RECORD = ProducerRecord.of("k", "v");

  private final ScriptedBroker<ProduceRequest, ProduceResponse> broker =
      new ScriptedBroker<>(ProduceServiceGrpc.getProduceMethod());
  private final Client client = Client.builder(broker.address()).build();

  AppendTest() throws IOException {}

  @AfterEach
  void close() {
    try (broker) {
      client.close();
    }
  }

  @Test
  void withAKeyItIsRepeatedAndItsReceiptsFollowTheRecords() throws Exception {
    var result = async(() -> client.append("t").idempotencyKey("k").send(List.of(RECORD, RECORD)));
    var first = broker.accept();
    ProduceRequest request = first.take();
    first.fail(status(Status.Code.UNAVAILABLE, "NO_LEADER"));
    var second = broker.accept();
    assertEquals(request, second.take());
    var response = ProduceResponse.newBuilder();
    response.addPartitionsBuilder().setBaseOffset(4).setRecordCount(1).addRecordIndexes(1);
    response.addPartitionsBuilder().setPartition(2).setRecordCount(1).addRecordIndexes(0);
    response.getPartitionsBuilder(1).setBaseOffset(0);
    response.getPartitionsBuilderList().forEach(share -> share.setDuplicate(true));
    second.send(response.build());
    second.finish();
    assertEquals(new Appended(List.of(new Receipt(2, 0), new Receipt(0, 4)), true), result.join());
  }

  @Test
  void withoutAKeyItIsRepeatedOnlyIfItHadNoEffect() throws Exception {
    var overloaded = status(Status.Code.RESOURCE_EXHAUSTED, "OVERLOADED");
    var one = async(() -> client.append("t").partition(0).expectedOffset(0).send(List.of(RECORD)));
    broker.accept().fail(overloaded);
    var second = broker.accept();
    assertTrue(second.take().hasExpectedOffset());
    second.fail(status(Status.Code.UNAVAILABLE, "NO_LEADER"));
    assertEquals(ErrorReason.ERROR_REASON_NO_LEADER, failure(one).reason());

    var several = async(() -> client.append("t").send(List.of(RECORD, RECORD)));
    broker.accept().fail(overloaded);
    assertEquals(ErrorReason.ERROR_REASON_OVERLOADED, failure(several).reason());
  }

  @Test
  void aWrongAppendIsNotSent() {
    var append = client.append("t");
    for (String key : List.of("", "\u00e4".repeat(128))) {
      assertThrows(IllegalArgumentException.class, () -> append.idempotencyKey(key));
    }
    assertThrows(IllegalArgumentException.class, () -> append.expectedOffset(-1));
    var placed = ProducerRecord.builder().partition(0).build();
    assertFails(Status.Code.INVALID_ARGUMENT, () -> append.send(List.of()));
    assertFails(Status.Code.INVALID_ARGUMENT, () -> append.send(List.of(placed)));
    assertFails(Status.Code.INVALID_ARGUMENT, () -> append.expectedOffset(0).send(List.of(RECORD)));
  }

  @Test
  void aDelayCountsFromTheUseOfItsRecord() {
    var builder = ProducerRecord.builder().delay(Duration.ofHours(1));
    ProducerRecord record = builder.build();
    long earliest = System.currentTimeMillis() + 3_600_000;
    long due = record.message().getDeliverAtMs();
    assertTrue(due >= earliest && due <= System.currentTimeMillis() + 3_600_000);
    assertThrows(IllegalArgumentException.class, () -> builder.delay(Duration.ofNanos(-1)));
    assertThrows(IllegalArgumentException.class, builder.deliverAt(Instant.EPOCH)::build);
  }
}
