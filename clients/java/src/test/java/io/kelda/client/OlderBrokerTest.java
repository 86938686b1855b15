package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.CreateTopicResponse;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.SubscribeResponse;
import io.kelda.v1.Topic;
import io.kelda.v1.TopicServiceGrpc;
import io.kelda.v1.UpdateGroupRequest;
import io.kelda.v1.UpdateGroupResponse;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class OlderBrokerTest {
  @Test
  void anIgnoredFilterIsNoticed() throws Exception {
    var started = ConsumeResponse.newBuilder();
    started.getStartedBuilder().setHeartbeatIntervalMs(60_000);
    assertNoticed(
        ConsumeServiceGrpc.getConsumeMethod(),
        started.build(),
        client -> client.reader("t").filter("true").open());
    var welcome = SubscribeResponse.newBuilder();
    welcome.getWelcomeBuilder().setHeartbeatIntervalMs(60_000).setSilenceMsMax(600_000);
    assertNoticed(
        ConsumeServiceGrpc.getSubscribeMethod(),
        welcome.build(),
        client -> client.member("g", "t").filter("true").start(record -> {}).ended().join());
    var update = UpdateGroupRequest.newBuilder().setFilter("true").build();
    assertNoticed(
        GroupServiceGrpc.getUpdateGroupMethod(),
        UpdateGroupResponse.getDefaultInstance(),
        client -> client.admin().updateGroup(update));
  }

  @Test
  void anIgnoredSchemaIsNoticed() throws Exception {
    var create = CreateTopicRequest.newBuilder().setSchema(Schemas.of(Topic.getDescriptor()));
    assertNoticed(
        TopicServiceGrpc.getCreateTopicMethod(),
        CreateTopicResponse.getDefaultInstance(),
        client -> client.admin().createTopic(create.build()));
  }

  private static <R> void assertNoticed(
      MethodDescriptor<?, R> method, R answer, Function<Client, Object> call) throws Exception {
    try (var broker = new ScriptedBroker<>(method);
        var client = Client.builder(broker.address()).build()) {
      var result = Fixtures.async(() -> call.apply(client));
      var exchange = broker.accept();
      exchange.send(answer);
      exchange.finish();
      assertEquals(Status.Code.UNIMPLEMENTED, Fixtures.failure(result).code());
    }
  }
}
