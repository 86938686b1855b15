package io.kelda.client;

import static io.kelda.client.Fixtures.assertFails;
import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static io.kelda.v1.GroupMode.GROUP_MODE_LOG;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.client.ScriptedBroker.Exchange;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.SettleAction;
import io.kelda.v1.Settlement;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Outages, stops and errors of a member, against a scripted broker. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class MemberLifeTest {
  private static final com.google.rpc.Status AWAY = status(Status.Code.UNAVAILABLE, "NOT_READY");

  private final ScriptedBroker<SubscribeRequest, SubscribeResponse> broker =
      new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
  private final Client client = Client.builder(broker.address()).build();
  private final Member.Builder builder = client.member("billing", "t");

  MemberLifeTest() throws IOException {}

  @AfterEach
  @Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
  void close() {
    broker.close();
    client.close();
  }

  @Test
  void aMemberOutlastsTheTimeoutOfItsClientAndLeavesWhileItReconnects() throws Exception {
    try (var stderr = new Stderr()) {
      Member member = builder.start(record -> {});
      join(0).fail(Fixtures.delayed(AWAY, 86_400));
      stderr.await("billing has no stream");
      member.stop();
      var last = broker.accept();
      SubscribeHello hello = last.take().getHello();
      assertEquals("token", hello.getResumeToken());
      assertEquals(List.of("t"), hello.getTopics().getNamesList());
      MemberTest.deliver(last, 0);
      assertEquals("left", last.end.get());
      last.finish();
      member.close();
    }
  }

  @Test
  void aMemberThatHasJoinedNamesNoTopicsIfAnOlderBrokerRefusesThem() throws Exception {
    var mismatch = status(Status.Code.FAILED_PRECONDITION, "GROUP_MISMATCH");
    Member member = builder.start(record -> {});
    broker.accept().fail(mismatch);
    assertEquals(ErrorReason.ERROR_REASON_GROUP_MISMATCH, failure(member.ended()).reason());

    member = builder.start(record -> {});
    join(0).fail(AWAY);
    for (boolean hasTopics : List.of(true, false)) {
      var stream = broker.accept();
      assertEquals(hasTopics, stream.take().getHello().hasTopics());
      stream.fail(mismatch);
    }
    assertEquals(ErrorReason.ERROR_REASON_GROUP_MISMATCH, failure(member.ended()).reason());
  }

  @Test
  void aMemberWaitsForAGrantOnlyAfterItHasJoinedAndWithoutATimeout() throws Exception {
    var denied = status(Status.Code.PERMISSION_DENIED, "PERMISSION_DENIED");
    Member member = builder.start(record -> {});
    broker.accept().fail(denied);
    assertEquals(Status.Code.PERMISSION_DENIED, failure(member.ended()).code());

    try (var stderr = new Stderr()) {
      member = builder.start(record -> {});
      join(0).fail(denied);
      var next = broker.accept();
      assertEquals("token", next.take().getHello().getResumeToken());
      assertEquals(1, stderr.count("a member of billing waits, and keeps trying"));
      next.fail(status(Status.Code.UNAUTHENTICATED, ""));
      assertEquals(Status.Code.UNAUTHENTICATED, failure(member.ended()).code());
    }

    member = builder.reconnectTimeout(Duration.ofHours(1)).start(record -> {});
    join(0).fail(denied);
    assertEquals(Status.Code.PERMISSION_DENIED, failure(member.ended()).code());
  }

  @Test
  void aReconnectTimeoutEndsAMember() throws Exception {
    Member member = builder.reconnectTimeout(Duration.ofHours(1)).start(record -> {});
    join(0).fail(Fixtures.delayed(AWAY, 86_400));
    assertEquals(ErrorReason.ERROR_REASON_NOT_READY, failure(member.ended()).reason());
  }

  @Test
  void aCloseOfMemberOrClientRaisesAnUnseenErrorOnce() throws Exception {
    for (boolean closesClient : List.of(false, true)) {
      Member member = builder.start(record -> {});
      join(0).fail(MemberTest.FENCED);
      while (!member.ended().isDone()) {
        Thread.sleep(1);
      }
      Runnable close = closesClient ? client::close : member::close;
      assertFails(Status.Code.FAILED_PRECONDITION, close);
      close.run();
    }
  }

  @Test
  void aHandlerThatFailsDuringAStopReleasesItsRecord() throws Exception {
    var member = new CompletableFuture<Member>();
    member.complete(
        builder.start(record -> {
          member.get().stop();
          throw new IOException();
        }));
    var stream = join(1);
    SettleAction action = settlement(stream).getAction();
    fence(member.get(), stream);
    assertEquals(SettleAction.SETTLE_ACTION_RELEASE, action);
  }

  @Test
  void gapsFailuresAndTheEndAreLoggedWithoutAProvider() throws Exception {
    try (var stderr = new Stderr()) {
      Member member =
          builder.start(record -> {
            throw new IOException("no stock");
          });
      var stream = join(1);
      assertEquals(SettleAction.SETTLE_ACTION_NACK, settlement(stream).getAction());
      var gap = SubscribeResponse.newBuilder();
      gap.getGapBuilder().setToOffset(9);
      IntStream.range(0, 500).forEach(i -> stream.send(gap.build()));
      fence(member, stream);
      assertEquals(1, stderr.count("no stock"));
      assertEquals(1, stderr.count("billing has ended"));
      long gaps = stderr.count("toOffset=9");
      assertTrue(gaps > 0 && gaps < 200, gaps + " lines");
    }
  }

  @Test
  void aRebalanceWaitsAsLongAsTheProcessingTimeout() throws Exception {
    for (var it : Map.of(0, 300_000, 60, 3_600_000, 61, 0).entrySet()) {
      Member member =
          builder.processingTimeout(Duration.ofMinutes(it.getKey())).start(record -> {});
      var stream = broker.accept();
      SubscribeHello hello = stream.take().getHello();
      fence(member, stream);
      assertEquals(it.getValue(), hello.getRevokeTimeoutMs());
    }
  }

  @Test
  void aProcessingTimeoutIsTheExtensionLimit() throws Exception {
    Member member =
        builder
            .processingTimeout(Duration.ofSeconds(1))
            .sessionTimeout(Duration.ofHours(1))
            .startWithContext((record, context) -> {
              context.awaitStop(Duration.ofHours(1));
              throw new IOException();
            });
    var stream = join(1);
    SettleAction action = settlement(stream).getAction();
    fence(member, stream);
    assertEquals(SettleAction.SETTLE_ACTION_NACK, action);
  }

  @Test
  void silenceSignalsAHandlerWhoseRecordANewStreamThenRepeats() throws Exception {
    var calls = new CopyOnWriteArrayList<String>();
    builder.onAssign(it -> calls.add("assign")).onRevoke(it -> calls.add("revoke"));
    Member member =
        builder
            .sessionTimeout(Duration.ofSeconds(1))
            .startWithContext((record, context) -> {
              calls.add("handle");
              context.stopRequested().get();
              throw new IOException();
            });
    var stream = broker.accept();
    var event = SubscribeResponse.newBuilder();
    event
        .getWelcomeBuilder()
        .setMode(GROUP_MODE_LOG)
        .setHeartbeatIntervalMs(600_000)
        .setSilenceMsMax(600_000);
    stream.send(event.build());
    event.getAssignBuilder().addPartitionsBuilder();
    stream.send(event.build());
    event.getRecordsBuilder().addRecordsBuilder();
    stream.send(event.build());
    assertEquals("cancelled", stream.end.get());
    fence(member, broker.accept());
    assertEquals(List.of("assign", "handle", "revoke"), calls);
  }

  @Test
  void wrongArgumentsFailAtTheCall() {
    List<Runnable> calls =
        List.of(
            () -> client.member("my group", "t"),
            () -> client.member("g", "a,b"),
            () -> client.producer("t").batchBytes(-1),
            () -> client.producer("t").bufferBytes(-1),
            () -> builder.instanceId("host:1"),
            () -> builder.sessionTimeout(Duration.ofMillis(30)),
            () -> builder.processingTimeout(Duration.ofDays(2)),
            () -> builder.revokeTimeout(Duration.ofMillis(30)),
            () -> builder.lease(Duration.ofMillis(30)),
            () -> builder.attemptsMax(0),
            () -> builder.prefetch(-1),
            () -> builder.startBatch(0, (records, context) -> {}),
            () -> builder.mode(Member.Mode.QUEUE).onAssign(it -> {}).start(record -> {}),
            () -> new NackException("later", Duration.ofDays(367)));
    calls.forEach(call -> assertThrows(IllegalArgumentException.class, call::run));
  }

  private Exchange<SubscribeRequest, SubscribeResponse> join(int records)
      throws InterruptedException {
    var stream = broker.accept();
    MemberTest.deliver(stream, records);
    return stream;
  }

  private static Settlement settlement(Exchange<SubscribeRequest, ?> stream)
      throws InterruptedException {
    SubscribeRequest request = stream.take();
    return request.hasSettle() ? request.getSettle().getSettlements(0) : settlement(stream);
  }

  private static void fence(Member member, Exchange<?, ?> stream) {
    stream.fail(MemberTest.FENCED);
    assertEquals(ErrorReason.ERROR_REASON_MEMBER_FENCED, failure(member.ended()).reason());
  }
}
