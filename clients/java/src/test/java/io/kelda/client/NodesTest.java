package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.grpc.Status;
import io.kelda.v1.ClusterServiceGrpc;
import io.kelda.v1.GetStatusResponse;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The choice of a node. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class NodesTest {
  @Test
  void aCallReachesASlowNodeIfNoOtherAnswers() throws Exception {
    try (var broker = new ScriptedBroker<>(ClusterServiceGrpc.getGetStatusMethod());
        var client = Client.builder(broker.address()).timeout(Duration.ofSeconds(30)).build()) {
      var call = CompletableFuture.runAsync(() -> client.admin().deleteTopic("t"));
      broker.accept();
      var second = broker.accept();
      Thread.sleep(3_200);
      second.send(GetStatusResponse.newBuilder().setReady(true).build());
      second.finish();
      assertEquals(Status.Code.UNIMPLEMENTED, Fixtures.failure(call).code());
    }
  }
}
