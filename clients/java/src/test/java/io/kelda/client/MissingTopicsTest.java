package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.DescribeGroupResponse;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.ListTopicsResponse;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.TopicServiceGrpc;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class MissingTopicsTest {
  @Test
  void aMemberWithoutTopicsWarnsOfThoseOfItsConsumerGroup() throws Exception {
    try (var stderr = new Stderr();
        var get = new ScriptedBroker<>(TopicServiceGrpc.getGetTopicMethod());
        var list = new ScriptedBroker<>(TopicServiceGrpc.getListTopicsMethod());
        var broker = new ScriptedBroker<>(GroupServiceGrpc.getDescribeGroupMethod(), get, list)) {
      var tls = new Tls(false, null, null, null);
      var nodes = new Nodes(List.of(broker.address()), tls, Token.NONE, 60_000, Clock.NEVER);
      var checked = async(new MissingTopics(nodes, SubscribeHello.getDefaultInstance())::check);
      var described = DescribeGroupResponse.newBuilder();
      described.getGroupBuilder().getTopicsBuilder().addNames("ordrs").setPrefix("evnts.");
      var describe = broker.accept();
      describe.send(described.build());
      describe.finish();
      get.accept().fail(Fixtures.status(Status.Code.NOT_FOUND, "UNKNOWN_TOPIC"));
      var page = ListTopicsResponse.newBuilder();
      page.addTopicsBuilder().setName("evnts.dlq");
      var listing = list.accept();
      listing.send(page.build());
      listing.finish();
      assertTrue(checked.join());
      nodes.close();
      assertEquals(1, stderr.count("does not exist: ordrs"));
      assertEquals(1, stderr.count("no topic has the prefix evnts."));
    }
  }
}
