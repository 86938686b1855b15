package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.client.ScriptedBroker.Exchange;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.CreateGroupRequest;
import io.kelda.v1.CreateGroupResponse;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.CreateTopicResponse;
import io.kelda.v1.GetTopicResponse;
import io.kelda.v1.GroupMode;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.StallReason;
import io.kelda.v1.SubscribeResponse;
import io.kelda.v1.ThrottleReason;
import io.kelda.v1.Topic;
import io.kelda.v1.TopicServiceGrpc;
import io.kelda.v1.UpdateGroupRequest;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Declared topics and consumer groups, against a scripted broker. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class DeclaredTest {
  private static final com.google.rpc.Status LOST = status(Status.Code.UNAVAILABLE, "");

  @Test
  void aCreationSendsOnlyWhatIsSetAndIsRepeatedOnlyUnlessItExists() throws Exception {
    try (var broker = new ScriptedBroker<>(GroupServiceGrpc.getCreateGroupMethod());
        var client = Client.builder(broker.address()).build()) {
      var builder = client.admin().newGroup("g", "t");
      var expected = CreateGroupRequest.newBuilder().setGroup("g");
      expected.getTopicsBuilder().addNames("t");
      var once = async(builder::create);
      var exchange = broker.accept();
      assertEquals(expected.build(), exchange.take());
      exchange.fail(LOST);
      assertEquals(Status.Code.UNAVAILABLE, failure(once).code());

      builder.mode(Member.Mode.QUEUE).filter("").lease(Duration.ofSeconds(2)).ifNotExists();
      expected.setMode(GroupMode.GROUP_MODE_QUEUE).setFilter("").setIfNotExists(true);
      expected.getConfigBuilder().setLeaseMs(2_000);
      var repeated = async(builder::create);
      broker.accept().fail(LOST);
      exchange = broker.accept();
      assertEquals(expected.build(), exchange.take());
      answer(exchange, CreateGroupResponse.newBuilder().setCreated(true).build());
      assertTrue(repeated.join().getCreated());
    }
  }

  @Test
  void aTopicThatExistsIsReturnedAsItIsAlsoByAnOlderNode() throws Exception {
    var request = CreateTopicRequest.newBuilder().setName("t").setIfNotExists(true);
    request.setSchema(Schemas.of(Topic.getDescriptor()));
    try (var get = new ScriptedBroker<>(TopicServiceGrpc.getGetTopicMethod());
        var broker = new ScriptedBroker<>(TopicServiceGrpc.getCreateTopicMethod(), get);
        var client = Client.builder(broker.address()).build()) {
      var topic = async(() -> client.admin().createTopic(request.build()));
      broker.accept().fail(LOST);
      answer(broker.accept(), CreateTopicResponse.newBuilder().setExisted(true).build());
      assertFalse(topic.join().hasSchema());

      topic = async(() -> client.admin().createTopicIfNotExists("t", 1));
      broker.accept().fail(status(Status.Code.ALREADY_EXISTS, "TOPIC_EXISTS"));
      var found = Topic.newBuilder().setPartitionCount(3);
      answer(get.accept(), GetTopicResponse.newBuilder().setTopic(found).build());
      assertEquals(3, topic.join().getPartitionCount());
    }
  }

  @Test
  void anOlderNodeNeverGetsAnUpdateThatIsOnlyToBeChecked() throws Exception {
    var update = UpdateGroupRequest.newBuilder().setGroup("g").setValidateOnly(true).build();
    // The update would wait for an answer.
    try (var broker = new ScriptedBroker<>(GroupServiceGrpc.getUpdateGroupMethod());
        var client = Client.builder(broker.address()).build()) {
      Fixtures.assertFails(Status.Code.UNIMPLEMENTED, () -> client.admin().updateGroup(update));
    }
  }

  @Test
  void aMemberTellsOfEachOverrideAndOfAStallOnce() throws Exception {
    var welcome = SubscribeResponse.newBuilder();
    var fields = welcome.getWelcomeBuilder().setResumeToken("token");
    fields.setHeartbeatIntervalMs(60_000).setSilenceMsMax(600_000);
    fields.addOverridesBuilder().setSetting("filter").setRequested("value\r>\n1");
    var held = SubscribeResponse.newBuilder();
    held.getThrottledBuilder().setReason(ThrottleReason.THROTTLE_REASON_UNAVAILABLE);
    var stalled = held.clone();
    stalled.getThrottledBuilder().setStall(StallReason.STALL_REASON_FILTER).setMessage("no field");
    try (var stderr = new Stderr();
        var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      var builder = client.member("declared", "t").filter("value > 1").followDeclaredFilter();
      Member member = builder.start(record -> {});
      for (var end : new com.google.rpc.Status[] {LOST, MemberTest.FENCED}) {
        var stream = broker.accept();
        var hello = stream.take().getHello();
        assertTrue(hello.getFollowDeclaredFilter() && !hello.hasConfig());
        stream.send(welcome.build());
        stream.send(held.build());
        stream.send(stalled.build());
        stream.fail(end);
      }
      assertEquals(Status.Code.FAILED_PRECONDITION, failure(member.ended()).code());
      String told = "has declared filter = (none), which holds; this member asked for value > 1";
      assertEquals(1, stderr.count("consumer group declared " + told));
      assertEquals(1, stderr.count("consumer group declared is stalled: no field"));
    }
  }

  private static <R> void answer(Exchange<?, R> exchange, R response) {
    exchange.send(response);
    exchange.finish();
  }
}
