package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static io.kelda.client.Fixtures.failure;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.GetTopicRequest;
import io.kelda.v1.GetTopicResponse;
import io.kelda.v1.GroupMode;
import io.kelda.v1.RedeliveryCause;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import io.kelda.v1.SubscribeSettle;
import io.kelda.v1.TopicServiceGrpc;
import java.io.IOException;
import java.time.Instant;
import java.util.Collections;
import java.util.List;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Messages that take longer than the timeouts. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class SlowLinkTest {
  private static final long TIMEOUT_MS = 4_000;

  /** Takes 5 s. */
  private static final String LARGE = "x".repeat(1_000_000);

  @Test
  void aMemberWaitsForAMessageThatOutlastsItsSilence() throws Exception {
    var welcome = SubscribeResponse.newBuilder();
    welcome.getWelcomeBuilder().setHeartbeatIntervalMs(1_000).setSilenceMsMax((int) TIMEOUT_MS);
    var records = SubscribeResponse.newBuilder();
    records.getRecordsBuilder().setTopic("t").setLeaseId(1).setLeaseLeftMs(600_000);
    records.getRecordsBuilder().addRecordsBuilder().setRecord(Fixtures.record("k", LARGE));
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var link = new SlowLink(broker.address());
        var client = Client.builder(link.address()).build()) {
      var handled = new CompletableFuture<String>();
      Member member = client.member("g", "t").start(record -> handled.complete("handled"));
      var stream = broker.accept();
      stream.send(welcome.build());
      stream.send(records.build());
      assertEquals("handled", CompletableFuture.anyOf(handled, stream.end).join());
      stream.fail(MemberTest.FENCED);
      failure(member.ended());
    }
  }

  @Test
  void onlyTheDefaultTimeoutSparesACallThatMoves() throws Exception {
    var large = GetTopicResponse.newBuilder();
    large.getTopicBuilder().setName(LARGE);
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getGetTopicMethod());
        var link = new SlowLink(broker.address())) {
      var download = ask(link, Clock.NEVER, "t");
      answer(broker, large.build());
      assertEquals(LARGE, download.join().getTopic().getName());
      var upload = ask(link, Clock.NEVER, LARGE);
      answer(broker, GetTopicResponse.getDefaultInstance());
      assertEquals("", upload.join().getTopic().getName());
      assertEquals(Status.Code.DEADLINE_EXCEEDED, failure(ask(link, TIMEOUT_MS, LARGE)).code());
    }
  }

  @Test
  void theCheckOfAMembersTopicsWaitsBehindMovingBytes() throws Exception {
    var large = GetTopicResponse.newBuilder();
    large.getTopicBuilder().setName(LARGE.repeat(2));
    var hello = SubscribeHello.newBuilder();
    hello.getTopicsBuilder().addNames("t");
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getGetTopicMethod());
        var link = new SlowLink(broker.address())) {
      Nodes nodes = nodes(link, Clock.NEVER);
      var checked = async(new MissingTopics(nodes, hello.build())::check);
      answer(broker, large.build());
      assertTrue(checked.whenComplete((result, error) -> nodes.close()).join());
    }
  }

  @Test
  void theFirstWelcomeWaitsBehindMovingBytes() throws Exception {
    closeAfterAnAck(LARGE, "");
  }

  @Test
  void theLastConfirmWaitsBehindMovingBytes() throws Exception {
    closeAfterAnAck("", LARGE);
  }

  @Test
  void bytesThatMoveOnlyAfterTheSilenceComeTooLate() {
    var traffic = new Traffic();
    traffic.move(5_000);
    traffic.move(12_000);
    assertEquals(12_000, traffic.aliveAt(0, 6_000));
    traffic.move(60_000);
    assertEquals(12_000, traffic.aliveAt(12_000, 6_000));
  }

  @Test
  void anUploadGetsNoExtraTimeOnALinkThatHasProvedFast() {
    var traffic = new Traffic();
    assertTrue(traffic.uploadTime(1 << 20) > 33_000);
    traffic.uploaded(1 << 20, 50);
    assertEquals(0, traffic.uploadTime(1 << 20));
    traffic.doubtSpeed();
    assertTrue(traffic.uploadTime(1 << 20) > 33_000);
  }

  @Test
  void aProducerKeepsAsMuchInFlightAsTheLinkCarries() {
    var window = new Window();
    window.acknowledge(256 << 10, 256 << 10, 8_000);
    assertEquals(96 << 10, window.limit());
    assertEquals(96 << 10, window.batchBytes());
    for (int ack = 0; ack < 40; ack++) {
      window.acknowledge(256 << 10, window.limit(), 5);
    }
    assertEquals(8 << 20, window.limit());
    window.cut();
    window.restart();
    for (int ack = 0; ack < 4; ack++) {
      window.acknowledge(256 << 10, window.limit(), 5);
    }
    assertEquals(256 << 10, window.limit());
    window.acknowledge(256 << 10, window.limit(), 5);
    assertEquals(512 << 10, window.limit());
  }

  @Test
  void thePrefetchCoversTheShortestRoundTripAndShrinksAfterALateConfirm() {
    var prefetch = new Prefetch(new Capacity(1, 1, OptionalInt.empty(), 0), null);
    var record = new StoredRecord("t", 0, 1, 1, Instant.EPOCH, Fixtures.record("k", "v"));
    var job =
        new Backlog.Job(null, 1, 0, RedeliveryCause.REDELIVERY_CAUSE_UNSPECIFIED, 0, null, record);
    var run = new Run(Collections.nCopies(200, job), 0);
    run.nanos = 200 * 10_000_000L;
    prefetch.measure(run, true);
    assertEquals(10, prefetch.ofQueue());
    prefetch.confirm(600, true);
    prefetch.confirm(1_000, true);
    assertEquals(120, prefetch.ofQueue());
    prefetch.confirm(8_000, false);
    assertEquals(100, prefetch.ofQueue());
  }

  @Test
  void aBatchAtWhichEachStreamIsResetLeavesTheOutbox() {
    var outbox = new Outbox();
    var batch = new Batch(0, 0, 0);
    batch.add(Fixtures.record("k", LARGE), Fixtures.result());
    outbox.admit(batch, batch.pack(Compression.NONE));
    for (boolean isReset : List.of(true, false, true)) {
      outbox.next(9, 0);
      assertNull(outbox.cut(isReset));
      outbox.restart();
    }
    outbox.next(9, 0);
    assertEquals(batch, outbox.cut(true).batch);
    assertTrue(outbox.advanceEpoch());
  }

  /** The texts make the welcome larger, and a record that comes before the confirm. */
  private static void closeAfterAnAck(String inWelcome, String beforeConfirm) throws Exception {
    var welcome = SubscribeResponse.newBuilder();
    welcome.getWelcomeBuilder().setHeartbeatIntervalMs(1_000).setSilenceMsMax(60_000);
    welcome.getWelcomeBuilder().setMode(GroupMode.GROUP_MODE_QUEUE).setResumeToken(inWelcome);
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var link = new SlowLink(broker.address())) {
      Nodes nodes = nodes(link, Clock.NEVER);
      var builder =
          new Member.Builder(nodes, ConcurrentHashMap.newKeySet(), new Unseen(), "g", List.of("t"));
      Member member = builder.mode(Member.Mode.QUEUE).start(record -> {});
      var stream = broker.accept();
      stream.send(welcome.build());
      stream.send(lease(1, ""));
      var settle = async(() -> nextSettle(stream));
      CompletableFuture.anyOf(settle, member.ended()).join();
      member.stop();
      stream.send(lease(2, beforeConfirm));
      var confirm = SubscribeResponse.newBuilder();
      confirm.getConfirmBuilder().setCorrelationId(settle.join().getCorrelationId());
      stream.send(confirm.build());
      stream.end.thenRun(stream::finish);
      member.ended().whenComplete((result, error) -> nodes.close()).join();
    }
  }

  private static SubscribeResponse lease(long id, String value) {
    var message = SubscribeResponse.newBuilder();
    var records = message.getRecordsBuilder().setTopic("t").setLeaseId(id).setLeaseLeftMs(600_000);
    records.addRecordsBuilder().setOffset(id).setRecord(Fixtures.record("k", value));
    return message.build();
  }

  private static SubscribeSettle nextSettle(
      ScriptedBroker.Exchange<SubscribeRequest, SubscribeResponse> stream) {
    try {
      while (true) {
        SubscribeRequest request = stream.take();
        if (request.hasSettle()) {
          return request.getSettle();
        }
      }
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private static Nodes nodes(SlowLink link, long followTimeout) throws IOException {
    var tls = new Tls(false, null, null, null);
    return new Nodes(List.of(link.address()), tls, Token.NONE, TIMEOUT_MS, followTimeout);
  }

  private static CompletableFuture<GetTopicResponse> ask(
      SlowLink link, long followTimeout, String name) throws IOException {
    Nodes nodes = nodes(link, followTimeout);
    var request = GetTopicRequest.newBuilder().setName(name).build();
    return async(() -> new Admin(nodes).repeat(TopicServiceGrpc.getGetTopicMethod(), request))
        .whenComplete((response, error) -> nodes.close());
  }

  private static void answer(
      ScriptedBroker<GetTopicRequest, GetTopicResponse> broker, GetTopicResponse response)
      throws InterruptedException {
    var call = broker.accept();
    call.take();
    call.send(response);
    call.finish();
  }
}
