package io.kelda.client;

import static io.kelda.client.Fixtures.assertFails;
import static io.kelda.client.Fixtures.async;
import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.client.ScriptedBroker.Exchange;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GetTopicRequest;
import io.kelda.v1.GetTopicResponse;
import io.kelda.v1.ProduceAck;
import io.kelda.v1.ProduceAppend;
import io.kelda.v1.ProduceHello;
import io.kelda.v1.ProduceServiceGrpc;
import io.kelda.v1.ProduceStreamRequest;
import io.kelda.v1.ProduceStreamResponse;
import io.kelda.v1.ProduceThrottled;
import io.kelda.v1.TopicServiceGrpc;
import io.opentelemetry.context.Scope;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Phaser;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A producer against a scripted broker. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ProducerTest {
  private static final ProducerRecord RECORD = ProducerRecord.builder().partition(0).build();

  private final ScriptedBroker<GetTopicRequest, GetTopicResponse> topics =
      new ScriptedBroker<>(TopicServiceGrpc.getGetTopicMethod());
  private final ScriptedBroker<ProduceStreamRequest, ProduceStreamResponse> broker =
      new ScriptedBroker<>(ProduceServiceGrpc.getProduceStreamMethod(), topics);
  private final Client client = Client.builder(broker.address()).build();

  /** A producer, and the broker's side of its stream. */
  private record Opened(
      Producer producer, Exchange<ProduceStreamRequest, ProduceStreamResponse> stream) {
    ProduceAppend take() throws InterruptedException {
      return stream.take().getAppend();
    }

    void acknowledge(ProduceAppend append) {
      var ack = ProduceAck.newBuilder().setCorrelationId(append.getCorrelationId());
      ack.getOkBuilder().addPartitionsBuilder().setRecordCount(append.getBatch().getRecordCount());
      stream.send(ProduceStreamResponse.newBuilder().setAck(ack).build());
    }

    void refuse(ProduceAppend append, com.google.rpc.Status error) {
      var ack = ProduceAck.newBuilder().setCorrelationId(append.getCorrelationId()).setError(error);
      stream.send(ProduceStreamResponse.newBuilder().setAck(ack).build());
    }
  }

  ProducerTest() throws IOException {}

  @AfterEach
  @Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
  void close() {
    try (topics;
        broker) {
      client.close();
    }
  }

  @Test
  void aProducerRepeatsAnAppendInItsSessionAndGivesUpAtItsClose() throws Exception {
    var welcome = ProduceStreamResponse.newBuilder().setWelcome(Fixtures.WELCOME).build();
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

  @Test
  void aRecordFailsAtOnceIfThePauseThatTheBrokerAsksForEndsTooLate() throws Exception {
    var it = open(client.producer("t").deliveryTimeout(Duration.ofHours(1)));
    var result = it.producer.send(RECORD);
    it.refuse(
        it.take(), Fixtures.delayed(status(Status.Code.RESOURCE_EXHAUSTED, "DISK_FULL"), 7_200));
    assertEquals(ErrorReason.ERROR_REASON_DISK_FULL, failure(result).reason());
    assertEquals(ErrorReason.ERROR_REASON_DISK_FULL, failure(it.producer.send(RECORD)).reason());
  }

  @Test
  void afterAFailedBatchTheNextStreamHasTheNextEpoch() throws Exception {
    var it = open(client.producer("t"));
    var result = it.producer.send(RECORD);
    it.refuse(it.take(), status(Status.Code.INVALID_ARGUMENT, "INVALID_FIELD"));
    assertEquals(ErrorReason.ERROR_REASON_INVALID_FIELD, failure(result).reason());
    var next = it.producer.send(RECORD);
    var second = broker.accept();
    assertEquals(1, second.take().getHello().getSessionEpoch());
    second.fail(status(Status.Code.FAILED_PRECONDITION, "TOPIC_REPLACED"));
    assertEquals(ErrorReason.ERROR_REASON_TOPIC_REPLACED, failure(next).reason());
  }

  @Test
  void eachSendAfterARefusalTriesAgainAndMayReachANewTopic() throws Exception {
    var it = open(client.producer("t"));
    var held = it.producer.send(ProducerRecord.builder().partition(2).build());
    // A callback cannot wait for the thread that runs it.
    var repeated = held.handle((receipt, error) -> failure(it.producer.send(RECORD)));
    try (var stderr = new Stderr()) {
      it.refuse(it.take(), status(Status.Code.FAILED_PRECONDITION, "TOPIC_REPLACED"));
      assertEquals(ErrorReason.ERROR_REASON_TOPIC_REPLACED, repeated.join().reason());
      assertEquals(1, stderr.count("the producer of t is refused"));
    }
    var denied = async(() -> it.producer.send(RECORD).join());
    broker.accept().fail(status(Status.Code.PERMISSION_DENIED, "PERMISSION_DENIED"));
    assertEquals(ErrorReason.ERROR_REASON_PERMISSION_DENIED, failure(denied).reason());

    var stored = async(() -> it.producer.send(ProducerRecord.of("otto", "v")).join());
    var next = new Opened(it.producer, broker.accept());
    ProduceHello hello = next.stream.take().getHello();
    assertEquals(List.of(1, false), List.of(hello.getSessionEpoch(), hello.hasTopicId()));
    var smaller = Fixtures.WELCOME.toBuilder().setTopicId(8).setPartitionCount(1);
    next.stream.send(ProduceStreamResponse.newBuilder().setWelcome(smaller).build());
    next.acknowledge(next.take());
    assertEquals(new Receipt(0, 0), stored.join());
  }

  @Test
  void anOutageAfterARefusalBuffersRecordsForTheOldTopic() throws Exception {
    var it = open(client.producer("t"));
    var held = it.producer.send(RECORD);
    it.stream.fail(status(Status.Code.PERMISSION_DENIED, "PERMISSION_DENIED"));
    failure(held);
    var stored = async(() -> it.producer.send(RECORD).join());
    try (var stderr = new Stderr()) {
      broker.accept().fail(Fixtures.delayed(status(Status.Code.UNAVAILABLE, "NOT_READY"), 1));
      var next = new Opened(it.producer, broker.accept());
      assertEquals(7, next.stream.take().getHello().getTopicId());
      next.stream.send(ProduceStreamResponse.newBuilder().setWelcome(Fixtures.WELCOME).build());
      var throttled = ProduceThrottled.getDefaultInstance();
      next.stream.send(ProduceStreamResponse.newBuilder().setThrottled(throttled).build());
      next.acknowledge(next.take());
      stored.join();
      for (String line : List.of("of t waits", "a quota has delayed", "of t goes on")) {
        assertEquals(1, stderr.count(line), line);
      }
    }
  }

  @Test
  void aRecordMovesToANewSessionIfTheOldOneHasAnotherOwner() throws Exception {
    var opening = async(client.producer("t")::open);
    var sessions = new HashSet<String>();
    var first = new Opened(null, broker.accept());
    var welcome = ProduceStreamResponse.newBuilder().setWelcome(Fixtures.WELCOME).build();
    sessions.add(first.stream.take().getHello().getSessionId());
    first.stream.send(welcome);
    var result = opening.join().send(RECORD);
    first.refuse(first.take(), status(Status.Code.PERMISSION_DENIED, "SESSION_NOT_OWNED"));
    var second = new Opened(null, broker.accept());
    assertTrue(sessions.add(second.stream.take().getHello().getSessionId()));
    second.stream.send(welcome);
    second.acknowledge(second.take());
    assertEquals(new Receipt(0, 0), result.join());
  }

  @Test
  void aRecordGoesWithoutTheTraceHeaderThatWouldExceedALimit() throws Exception {
    var it = open(client.producer("t"));
    var large = ProducerRecord.builder().value("x".repeat(997));
    var headed = ProducerRecord.builder().header("a", new byte[0]).header("b", new byte[0]);
    Scope scope = TracingTest.SPAN.makeCurrent();
    try (scope) {
      for (var builder : List.of(large, headed)) {
        ProducerRecord record = builder.partition(0).build();
        assertFalse(it.producer.send(record).isDone());
        ProduceAppend append = it.take();
        assertEquals(List.of(record.message()), Batches.unpack(append.getBatch()));
        it.acknowledge(append);
      }
      it.producer.send(RECORD);
      ProduceAppend append = it.take();
      assertEquals("traceparent", Batches.unpack(append.getBatch()).get(0).getHeaders(0).getKey());
      it.acknowledge(append);
    }
  }

  @Test
  void callbacksOfTwoFullProducersMaySendToEachOther() throws Exception {
    var a = open(client.producer("a").bufferBytes(1));
    var b = open(client.producer("b").bufferBytes(1));
    var bothRun = new Phaser(2);
    var sent = new CountDownLatch(2);
    for (var it : List.of(a, b)) {
      it.producer
          .send(RECORD)
          .thenRun(() -> {
            bothRun.arriveAndAwaitAdvance();
            (it == a ? b : a).producer.send(RECORD);
            sent.countDown();
          });
    }
    a.acknowledge(a.take());
    b.acknowledge(b.take());
    sent.await();
    a.acknowledge(a.take());
    b.acknowledge(b.take());
  }

  @Test
  void aCallbackMayCloseItsProducerWhichStillSendsWhatItHas() throws Exception {
    var it = open(client.producer("t"));
    var last =
        it.producer
            .send(RECORD)
            .thenApply(receipt -> {
              var result = it.producer.send(RECORD);
              it.producer.close();
              return result;
            });
    it.acknowledge(it.take());
    it.acknowledge(it.take());
    assertEquals(new Receipt(0, 0), last.join().join());
    assertEquals("cancelled", it.stream.end.join());
  }

  @Test
  void aFlushSendsOneBatchAndEachRecordGetsItsOffset() throws Exception {
    var it =
        open(client.producer("t").linger(Duration.ofHours(1)).deliveryTimeout(Duration.ofHours(2)));
    var results = List.of(it.producer.send(RECORD), it.producer.send(RECORD));
    var flushed =
        async(() -> {
          it.producer.flush();
          return results.stream().map(result -> result.getNow(null)).toList();
        });
    it.acknowledge(it.take());
    assertEquals(List.of(new Receipt(0, 0), new Receipt(0, 1)), flushed.join());
  }

  @Test
  void aCallbackWaitsForRoomInAnotherProducer() throws Exception {
    var a = open(client.producer("a"));
    var b =
        open(
            client
                .producer("b")
                .bufferBytes(1)
                .linger(Duration.ofHours(1))
                .deliveryTimeout(Duration.ofHours(2)));
    var first = b.producer.send(RECORD);
    var hasWaited =
        a.producer
            .send(RECORD)
            .thenApply(receipt -> {
              b.producer.send(RECORD);
              return first.isDone();
            });
    a.acknowledge(a.take());
    // Only the full buffer ends this linger.
    b.acknowledge(b.take());
    assertTrue(hasWaited.join());
    b.producer.hurry();
    b.acknowledge(b.take());
  }

  @Test
  void aRecordThatIsScheduledTooFarAheadFailsAlone() throws Exception {
    var limits = Map.of(Duration.ofDays(7).toMillis(), 7, -1L, 366);
    for (var limit : limits.entrySet()) {
      var it = open(client.producer("t"));
      var late = async(() -> it.producer.send(scheduled(limit.getValue() + 1)).join());
      var topic = GetTopicResponse.newBuilder();
      topic.getTopicBuilder().getConfigBuilder().setRetentionMs(limit.getKey());
      var call = topics.accept();
      call.send(topic.build());
      call.finish();
      assertEquals(Status.Code.INVALID_ARGUMENT, failure(late).code());
      var early = it.producer.send(scheduled(limit.getValue() - 1));
      it.acknowledge(it.take());
      early.join();
    }
  }

  @Test
  void theRetentionIsAskedForAgainAfterAnErrorThatPasses() throws Exception {
    var it = open(client.producer("t"));
    var late = async(() -> it.producer.send(scheduled(8)).join());
    topics.accept().fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));
    var topic = GetTopicResponse.newBuilder();
    topic.getTopicBuilder().getConfigBuilder().setRetentionMs(Duration.ofDays(7).toMillis());
    var call = topics.accept();
    call.send(topic.build());
    call.finish();
    assertEquals(Status.Code.INVALID_ARGUMENT, failure(late).code());
  }

  @Test
  void aCloseOfProducerOrClientRaisesAnUnseenLossOnce() throws Exception {
    for (boolean closesClient : List.of(false, true)) {
      var it = open(client.producer("t"));
      it.producer.send(RECORD);
      it.take();
      it.stream.fail(status(Status.Code.NOT_FOUND, "UNKNOWN_TOPIC"));
      it.producer.flush();
      var sending = async(() -> it.producer.send(RECORD));
      broker.accept().fail(status(Status.Code.NOT_FOUND, "UNKNOWN_TOPIC"));
      sending.join();
      Runnable close = closesClient ? client::close : it.producer::close;
      var error = assertThrows(KeldaException.class, close::run);
      assertEquals(ErrorReason.ERROR_REASON_UNKNOWN_TOPIC, error.reason());
      assertTrue(error.getMessage().startsWith("2 records for t"), error.getMessage());
      close.run();
    }
  }

  @Test
  void anIdleProducerReconnectsAndObeysUpdates() throws Exception {
    var first = open(client.producer("t"));
    first.stream.fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));
    var it = new Opened(first.producer, broker.accept());
    assertTrue(it.stream.take().getHello().getWithUpdates());
    var answer = ProduceStreamResponse.newBuilder().setWelcome(Fixtures.WELCOME);
    it.stream.send(answer.build());
    var before = it.producer.send(RECORD);
    answer
        .getUpdateBuilder()
        .setPartitionCount(9)
        .setLimits(Fixtures.WELCOME.getLimits().toBuilder().setRecordBytesMax(10));
    it.stream.send(answer.build());
    it.acknowledge(it.take());
    before.join();
    assertTrue(
        it.producer.send(ProducerRecord.of(null, "x".repeat(10))).isCompletedExceptionally());
    assertFalse(it.producer.send(ProducerRecord.builder().partition(8).build()).isDone());
    assertEquals(8, it.take().getPartition());
    assertFails(Status.Code.DEADLINE_EXCEEDED, () -> it.producer.close(Duration.ZERO));
  }

  @Test
  void aFullBacklogIsRetried() throws Exception {
    var first = open(client.producer("t"));
    var result = first.producer.send(RECORD);
    first.refuse(first.take(), status(Status.Code.RESOURCE_EXHAUSTED, "BACKLOG_FULL"));
    var it = new Opened(first.producer, welcome());
    it.acknowledge(it.take());
    result.get();
  }

  @Test
  void theEndOfAProgramFlushesAndReportsWhatIsLost() throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    Process program =
        new ProcessBuilder(
                java,
                "-XX:TieredStopAtLevel=1",
                "-cp",
                System.getProperty("java.class.path"),
                Forgetful.class.getName(),
                broker.address())
            .start();
    try {
      var lingering = new Opened(null, welcome());
      var exiting = new Opened(null, welcome());
      exiting.acknowledge(exiting.take());
      lingering.refuse(lingering.take(), status(Status.Code.INVALID_ARGUMENT, "INVALID_FIELD"));
      assertEquals(7, program.waitFor());
      String said = Text.decode(program.getErrorStream().readAllBytes());
      assertTrue(said.contains("3 records for a have failed"), said);
      assertTrue(said.contains("1 records for b have no ack"), said);
    } finally {
      program.destroyForcibly();
    }
  }

  /** Closes nothing, and exits on the thread of a producer, which so cannot flush. */
  static final class Forgetful {
    public static void main(String[] arguments) {
      var client = Client.builder(arguments[0]).build();
      Duration hour = Duration.ofHours(1);
      var a = client.producer("a").linger(hour).deliveryTimeout(hour).open();
      var b = client.producer("b").linger(hour).deliveryTimeout(hour).open();
      IntStream.range(0, 3).forEach(i -> a.send(RECORD));
      b.send(RECORD)
          .thenRun(() -> {
            b.send(RECORD);
            System.exit(7);
          });
      b.flush();
    }
  }

  private static ProducerRecord scheduled(int days) {
    return ProducerRecord.builder()
        .partition(0)
        .deliverAt(Instant.now().plus(Duration.ofDays(days)))
        .build();
  }

  private Opened open(Producer.Builder builder) throws InterruptedException {
    var opening = async(builder::open);
    var stream = welcome();
    return new Opened(opening.join(), stream);
  }

  private Exchange<ProduceStreamRequest, ProduceStreamResponse> welcome()
      throws InterruptedException {
    var stream = broker.accept();
    stream.take();
    stream.send(ProduceStreamResponse.newBuilder().setWelcome(Fixtures.WELCOME).build());
    return stream;
  }
}
