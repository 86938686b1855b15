package io.kelda.client;

import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.client.ScriptedBroker.Exchange;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GroupMode;
import io.kelda.v1.ProduceAck;
import io.kelda.v1.ProduceServiceGrpc;
import io.kelda.v1.ProduceStreamResponse;
import io.kelda.v1.SettleAction;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.CyclicBarrier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A member against a scripted broker. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class MemberTest {
  static final com.google.rpc.Status FENCED =
      status(Status.Code.FAILED_PRECONDITION, "MEMBER_FENCED");

  @Test
  void aMemberCancelsASilentStreamAndEndsWithAFinalError() throws Exception {
    var welcome = SubscribeResponse.newBuilder();
    welcome
        .getWelcomeBuilder()
        .setResumeToken("token")
        .setHeartbeatIntervalMs(1)
        .setSilenceMsMax(1);
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      Member member = client.member("g", "t").start(record -> {});
      var first = broker.accept();
      first.send(welcome.build());
      assertEquals("cancelled", first.end.join());
      var second = broker.accept();
      assertEquals("token", second.take().getHello().getResumeToken());
      second.fail(FENCED);
      assertEquals(ErrorReason.ERROR_REASON_MEMBER_FENCED, failure(member.ended()).reason());
    }
  }

  @Test
  void aBrokerWithoutTransactionsEndsATransformerAndCostsNoAttempt() throws Exception {
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      Member member = client.member("g", "t").transform((record, context) -> List.of());
      assertEquals(SettleAction.SETTLE_ACTION_RELEASE, settleOneAndEnd(broker.accept()));
      assertEquals(Status.Code.UNIMPLEMENTED, failure(member.ended()).code());
    }
  }

  @Test
  void outputsThatAreReturnedToStartEndTheMemberWithoutAnAck() throws Exception {
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      Member member = client.member("g", "t").start(record -> outputs());
      assertEquals(SettleAction.SETTLE_ACTION_RELEASE, settleOneAndEnd(broker.accept()));
      var error = assertThrows(RuntimeException.class, member.ended()::join);
      assertTrue(error.getMessage().contains("use transform"), error::toString);
    }
  }

  @Test
  void aHandlerMaySendItsOutputsItself() throws Exception {
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      // This broker has no transactions.
      Handler handler =
          record -> assertThrows(KeldaException.class, () -> client.transact().send(outputs()));
      Member member = client.member("g", "t").start(handler);
      assertEquals(SettleAction.SETTLE_ACTION_ACK, settleOneAndEnd(broker.accept()));
      assertEquals(ErrorReason.ERROR_REASON_MEMBER_FENCED, failure(member.ended()).reason());
    }
  }

  private static List<Output> outputs() {
    return List.of(new Output("out", ProducerRecord.of(null, "v")));
  }

  private static SettleAction settleOneAndEnd(Exchange<SubscribeRequest, SubscribeResponse> stream)
      throws Exception {
    deliver(stream, 1);
    SubscribeRequest request = stream.take();
    while (!request.hasSettle()) {
      request = stream.take();
    }
    stream.fail(FENCED);
    return request.getSettle().getSettlements(0).getAction();
  }

  @Test
  void handlersThatCloseEachOthersMemberDoNotDeadlock() throws Exception {
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      var members = new CopyOnWriteArrayList<Member>();
      var bothRun = new CyclicBarrier(2);
      var returned = new CompletableFuture<Void>();
      Handler closing =
          record -> {
            bothRun.await();
            members.forEach(Member::close);
            returned.complete(null);
          };
      members.add(client.member("a", "t").start(closing));
      members.add(client.member("b", "t").start(closing));
      var streams = List.of(broker.accept(), broker.accept());
      streams.forEach(stream -> deliver(stream, 1));
      returned.get();
      streams.forEach(stream -> stream.fail(FENCED));
      members.forEach(member -> failure(member.ended()));
    }
  }

  @Test
  void aCloseFlushesAProducerThatAHandlerOpensMeanwhile() throws Exception {
    try (var produce = new ScriptedBroker<>(ProduceServiceGrpc.getProduceStreamMethod());
        var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod(), produce)) {
      var client = Client.builder(broker.address()).build();
      var closing = new CompletableFuture<Void>();
      var isStopping = new CountDownLatch(1);
      Handler producing =
          record -> {
            CompletableFuture.runAsync(client::close, task -> new Thread(task).start())
                .thenAccept(closing::complete);
            isStopping.await();
            var producer =
                client
                    .producer("t")
                    .linger(Duration.ofHours(1))
                    .deliveryTimeout(Duration.ofHours(2))
                    .open();
            producer.send(ProducerRecord.builder().partition(0).build());
          };
      client.member("g", "t").prefetch(1).start(producing).ended().exceptionally(fenced -> null);
      var subscribe = broker.accept();
      deliver(subscribe, 2);
      while (!subscribe.take().hasSettle()) {
        // A member that stops releases the second record.
      }
      isStopping.countDown();
      var stream = produce.accept();
      stream.take();
      stream.send(ProduceStreamResponse.newBuilder().setWelcome(Fixtures.WELCOME).build());
      subscribe.fail(FENCED);
      var ack =
          ProduceAck.newBuilder().setCorrelationId(stream.take().getAppend().getCorrelationId());
      ack.getOkBuilder().addPartitionsBuilder().setRecordCount(1);
      stream.send(ProduceStreamResponse.newBuilder().setAck(ack).build());
      closing.get();
    }
  }

  @Test
  void aHandlerThatClosesTheClientIsAckedBeforeTheMemberLeaves() throws Exception {
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod())) {
      var client = Client.builder(broker.address()).build();
      Member member = client.member("g", "t").start(record -> client.close());
      var stream = broker.accept();
      deliver(stream, 1);
      SubscribeRequest request = stream.take();
      while (!request.hasSettle()) {
        request = stream.take();
      }
      assertEquals(
          SettleAction.SETTLE_ACTION_ACK, request.getSettle().getSettlements(0).getAction());
      var confirm = SubscribeResponse.newBuilder();
      confirm.getConfirmBuilder().setCorrelationId(request.getSettle().getCorrelationId());
      stream.send(confirm.build());
      assertEquals("left", stream.end.join());
      stream.finish();
      member.ended().join();
    }
  }

  @Test
  void aMemberLeavesWithTheErrorOfItsListenerForGaps() throws Exception {
    var error = KeldaException.invalid("no gaps");
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      Member member =
          client
              .member("g", "t")
              .onGap(gap -> {
                throw error;
              })
              .start(record -> {});
      var stream = broker.accept();
      deliver(stream, 0);
      var gap = SubscribeResponse.newBuilder();
      gap.getGapBuilder().setToOffset(9);
      stream.send(gap.build());
      assertEquals("left", stream.end.join());
      stream.finish();
      assertSame(error, failure(member.ended()));
    }
  }

  @Test
  void aMemberThatStopsWhileItJoinsLeaves() throws Exception {
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      Member member = client.member("g", "t").start(record -> {});
      var stream = broker.accept();
      stream.take();
      member.stop();
      assertEquals("left", stream.end.join());
      stream.finish();
    }
  }

  @Test
  void aCallbackOfTheEndMayWaitForAClose() throws Exception {
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getSubscribeMethod());
        var client = Client.builder(broker.address()).build()) {
      Member member = client.member("g", "t").start(record -> {});
      var hook =
          member
              .ended()
              .handle((none, error) ->
                  CompletableFuture.runAsync(member::close, task -> new Thread(task).start())
                      .join());
      broker.accept().fail(FENCED);
      hook.join();
    }
  }

  /** Welcomes a member to a queue, and gives it records. */
  static void deliver(Exchange<?, SubscribeResponse> stream, int count) {
    var event = SubscribeResponse.newBuilder();
    event
        .getWelcomeBuilder()
        .setMode(GroupMode.GROUP_MODE_QUEUE)
        .setResumeToken("token")
        .setHeartbeatIntervalMs(Integer.MAX_VALUE)
        .setSilenceMsMax(Integer.MAX_VALUE);
    stream.send(event.build());
    var records = event.getRecordsBuilder().setLeaseLeftMs(Integer.MAX_VALUE);
    IntStream.range(0, count).forEach(offset -> records.addRecordsBuilder().setOffset(offset));
    stream.send(event.build());
  }
}
