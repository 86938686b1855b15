package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import io.grpc.Status;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.ListOffsetsResponse;
import io.kelda.v1.TableServiceGrpc;
import io.kelda.v1.TopicServiceGrpc;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Writes by key and local tables, against a scripted broker. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class TablesTest {
  @Test
  void aRefusedWriterIsReplacedOnceUnlessItsWriteMayBeStored() throws Exception {
    var refusal = status(Status.Code.PERMISSION_DENIED, "SESSION_NOT_OWNED");
    try (var broker = new ScriptedBroker<>(TableServiceGrpc.getDeleteKeyMethod());
        var client = Client.builder(broker.address()).build()) {
      var sure = async(() -> client.kv("t").delete("k"));
      var first = broker.accept();
      String refused = first.take().getWriter().getId();
      first.fail(refusal);
      var second = broker.accept();
      assertNotEquals(refused, second.take().getWriter().getId());
      second.fail(refusal);
      assertEquals(ErrorReason.ERROR_REASON_SESSION_NOT_OWNED, failure(sure).reason());

      var unsure = async(() -> client.kv("t").delete("k"));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "NO_LEADER"));
      broker.accept().fail(refusal);
      assertEquals(Status.Code.UNAVAILABLE, failure(unsure).code());
    }
  }

  @Test
  void theSyncOfAnIdleTableNeedsNoMessage() throws Exception {
    try (var ends = new ScriptedBroker<>(TopicServiceGrpc.getListOffsetsMethod());
        var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getConsumeMethod(), ends);
        var client = Client.builder(broker.address()).build()) {
      var opening = async(() -> client.table("t"));
      var started = ConsumeResponse.newBuilder();
      started
          .getStartedBuilder()
          .setTopicId(7)
          .setHeartbeatIntervalMs(600_000)
          .addPositionsBuilder();
      broker.accept().send(started.build());
      try (Table table = opening.join()) {
        var synced =
            async(() -> {
              table.sync();
              return table.isCurrent();
            });
        var asked = ends.accept();
        asked.send(ListOffsetsResponse.newBuilder().setTopicId(7).build());
        asked.finish();
        assertEquals(true, synced.join());
      }
    }
  }
}
