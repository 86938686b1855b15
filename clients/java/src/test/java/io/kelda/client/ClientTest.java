package io.kelda.client;

import static io.kelda.client.Fixtures.assertFails;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.grpc.Status;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GroupMode;
import io.kelda.v1.ListTopicsResponse;
import io.kelda.v1.ProduceAck;
import io.kelda.v1.ProduceAppend;
import io.kelda.v1.ProduceHello;
import io.kelda.v1.ProduceRequest;
import io.kelda.v1.ProduceServiceGrpc;
import io.kelda.v1.ProduceStreamResponse;
import io.kelda.v1.SubscribeResponse;
import io.kelda.v1.Topic;
import io.kelda.v1.TopicServiceGrpc;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Executor;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** The public API against a scripted broker. clients/conformance tests it against real ones. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ClientTest {
  private static final Executor THREADS = task -> new Thread(task).start();
  private static final com.google.rpc.Status FENCED =
      status(Status.Code.FAILED_PRECONDITION, "MEMBER_FENCED");

  @Test
  void aSilentAddressIsPassedOverAndPagesAreFollowed() throws Exception {
    try (var silent = new ServerSocket(0, 9, InetAddress.getByName("127.0.0.1"));
        var broker = new ScriptedBroker<>(TopicServiceGrpc.getListTopicsMethod());
        var client =
            Client.builder("127.0.0.1:" + silent.getLocalPort(), broker.address()).build()) {
      var topics = async(() -> client.admin().listTopics(""));
      var page = ListTopicsResponse.newBuilder().addTopics(Topic.getDefaultInstance());
      var first = broker.accept();
      first.send(page.setNextPageToken("more").build());
      first.finish();
      var second = broker.accept();
      assertEquals("more", second.take().getPageToken());
      second.send(page.clearNextPageToken().build());
      second.finish();
      assertEquals(2, topics.join().size());
    }
  }

  @Test
  void aChangeIsRepeatedOnlyIfItHadNoEffect() throws Exception {
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getCreateTopicMethod());
        var client = Client.builder(broker.address()).build()) {
      var topic = async(() -> client.admin().createTopic("t", 1));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "CHANGE_UNKNOWN"));
      assertEquals(ErrorReason.ERROR_REASON_CHANGE_UNKNOWN, failure(topic).reason());
    }
  }

  @Test
  void aRefusedCallIsRepeatedOnlyWithANewToken(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("token"), "old\n");
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getCreateTopicMethod());
        var client = Client.builder(broker.address()).tokenFile(file).build()) {
      var topic = async(() -> client.admin().createTopic("t", 1));
      var first = broker.accept();
      Files.writeString(file, " new ");
      first.fail(status(Status.Code.UNAUTHENTICATED, ""));
      var second = broker.accept();
      second.fail(status(Status.Code.UNAUTHENTICATED, ""));
      assertEquals(
          List.of("Bearer old", "Bearer new"), List.of(first.authorization, second.authorization));
      assertEquals(Status.Code.UNAUTHENTICATED, failure(topic).code());
    }
  }

  @Test
  void aProducerRepeatsAnAppendInItsSessionAndGivesUpAtItsClose() throws Exception {
    var welcome = ProduceStreamResponse.newBuilder().setWelcome(Fixtures.WELCOME).build();
    try (var broker = new ScriptedBroker<>(ProduceServiceGrpc.getProduceStreamMethod());
        var client = Client.builder(broker.address()).build()) {
      var opening = async(() -> client.producer("t").open());
      var first = broker.accept();
      ProduceHello hello = first.take().getHello();
      first.send(welcome);
      Producer producer = opening.join();
      var result = producer.send(ProducerRecord.builder().partition(2).build());
      ProduceAppend append = first.take().getAppend();
      first.fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));

      var second = broker.accept();
      assertEquals(hello.toBuilder().setTopicId(7).build(), second.take().getHello());
      second.send(welcome);
      ProduceAppend repeat = second.take().getAppend();
      assertEquals(append.toBuilder().setCorrelationId(repeat.getCorrelationId()).build(), repeat);
      var ack = ProduceAck.newBuilder().setCorrelationId(repeat.getCorrelationId());
      ack.getOkBuilder().addPartitionsBuilder().setPartition(2).setBaseOffset(40).setRecordCount(1);
      second.send(ProduceStreamResponse.newBuilder().setAck(ack).build());
      assertEquals(new Receipt(2, 40), result.join());

      var unanswered = producer.send(ProducerRecord.of("k", "v"));
      assertFails(Status.Code.DEADLINE_EXCEEDED, () -> producer.close(Duration.ZERO));
      assertEquals(Status.Code.CANCELLED, failure(unanswered).code());
    }
  }

  @Test
  void aReaderGivesASilentStreamUpAndItsCloseEndsAWait() throws Exception {
    var started = ConsumeResponse.newBuilder();
    started
        .getStartedBuilder()
        .setTopicId(7)
        .setHeartbeatIntervalMs(1)
        .addPositionsBuilder()
        .setNextOffset(5);
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getConsumeMethod());
        var client = Client.builder(broker.address()).build()) {
      var opening = async(() -> client.reader("t").follow().open());
      broker.accept().send(started.build());
      Reader reader = opening.join();
      var record = async(reader::take);
      assertEquals(List.of(Progress.startAt(0, 5)), broker.accept().take().getPartitionsList());
      reader.close();
      assertNull(record.join());
    }
  }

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
  void anAddressMayBeIpv6() {
    assertDoesNotThrow(() -> Client.builder("[::1]:8080").build().close());
  }

  @Test
  void aPortOutOfRangeIsRefused() {
    assertThrows(IllegalArgumentException.class, () -> Client.builder("127.0.0.1:65536"));
  }

  @Test
  void aUnaryProduceIsRepeatedOnlyWithANewToken(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("token"), "old");
    var method = ProduceServiceGrpc.getProduceMethod();
    try (var broker = new ScriptedBroker<>(method);
        var client = Client.builder(broker.address()).tokenFile(file).build()) {
      var result = async(() -> client.admin().call(method, ProduceRequest.getDefaultInstance()));
      var first = broker.accept();
      Files.writeString(file, "new");
      first.fail(status(Status.Code.UNAUTHENTICATED, ""));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));
      assertEquals(ErrorReason.ERROR_REASON_NOT_READY, failure(result).reason());
    }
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
            CompletableFuture.runAsync(client::close, THREADS).thenAccept(closing::complete);
            isStopping.await();
            var producer = client.producer("t").linger(Duration.ofDays(1)).open();
            producer.send(ProducerRecord.builder().partition(0).build());
          };
      client.member("g", "t").start(producing);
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

  /** Welcomes a member to a queue, and gives it records. */
  private static void deliver(ScriptedBroker.Exchange<?, SubscribeResponse> stream, int count) {
    var event = SubscribeResponse.newBuilder();
    event
        .getWelcomeBuilder()
        .setMode(GroupMode.GROUP_MODE_QUEUE)
        .setHeartbeatIntervalMs(Integer.MAX_VALUE)
        .setSilenceMsMax(Integer.MAX_VALUE);
    stream.send(event.build());
    var records = event.getRecordsBuilder().setLeaseLeftMs(Integer.MAX_VALUE);
    IntStream.range(0, count).forEach(offset -> records.addRecordsBuilder().setOffset(offset));
    stream.send(event.build());
  }

  private static <T> CompletableFuture<T> async(Supplier<T> action) {
    return CompletableFuture.supplyAsync(action, THREADS);
  }

  private static KeldaException failure(CompletableFuture<?> future) {
    return (KeldaException) assertThrows(CompletionException.class, future::join).getCause();
  }
}
