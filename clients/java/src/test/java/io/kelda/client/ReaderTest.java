package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.client.ScriptedBroker.Exchange;
import io.kelda.v1.ConsumeRequest;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.ErrorReason;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A reader in outages and refusals, against a scripted broker. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ReaderTest {
  /** Longer than the default timeout, so a reader with that limit gives up at once. */
  private static final com.google.rpc.Status PAUSE =
      Fixtures.delayed(status(Status.Code.RESOURCE_EXHAUSTED, "OVERLOADED"), 3_600);

  private final ScriptedBroker<ConsumeRequest, ConsumeResponse> broker =
      new ScriptedBroker<>(ConsumeServiceGrpc.getConsumeMethod());
  private final Client client = Client.builder(broker.address()).build();
  private final Stderr stderr = new Stderr();

  private record Opened(Reader reader, Exchange<ConsumeRequest, ConsumeResponse> stream) {}

  ReaderTest() throws IOException {}

  @AfterEach
  void close() {
    try (broker;
        stderr) {
      client.close();
    }
  }

  @Test
  void onlyAFollowerWithoutATimeoutOfTheProgramOutlastsTheDefault() throws Exception {
    try (var limited = Client.builder(broker.address()).timeout(Duration.ofSeconds(60)).build()) {
      for (var builder : List.of(client.reader("t"), limited.reader("t").follow())) {
        var it = open(builder);
        it.stream.fail(PAUSE);
        assertEquals(ErrorReason.ERROR_REASON_OVERLOADED, failure(async(it.reader::take)).reason());
      }
    }
    var it = open(client.reader("t").follow());
    it.stream.fail(PAUSE);
    var record = async(it.reader::take);
    stderr.await("the reader of t waits");
    it.reader.close();
    assertNull(record.join());
  }

  @Test
  void aFollowerWaitsForAGrantButNotForAFixedToken() throws Exception {
    var it = open(client.reader("t").follow());
    it.stream.fail(status(Status.Code.PERMISSION_DENIED, "PERMISSION_DENIED"));
    var record = async(it.reader::take);
    var next = broker.accept();
    assertEquals(1, stderr.count("the reader of t waits, and keeps trying"));
    assertEquals(List.of(Progress.startAt(0, 5, 0)), next.take().getPartitionsList());
    next.fail(status(Status.Code.UNAUTHENTICATED, ""));
    assertEquals(Status.Code.UNAUTHENTICATED, failure(record).code());
    assertFalse(it.reader.hasEnded());
  }

  @Test
  void eachReadOfARefusedFollowerWithATimeoutTriesAgainAtItsPosition() throws Exception {
    try (var limited = Client.builder(broker.address()).timeout(Duration.ofSeconds(60)).build()) {
      var it = open(limited.reader("t").follow());
      it.stream.fail(status(Status.Code.PERMISSION_DENIED, "PERMISSION_DENIED"));
      assertEquals(Status.Code.PERMISSION_DENIED, failure(async(it.reader::take)).code());
      for (var code : List.of(Status.Code.UNAUTHENTICATED, Status.Code.FAILED_PRECONDITION)) {
        assertFalse(it.reader.hasEnded());
        var record = async(it.reader::take);
        var next = broker.accept();
        assertEquals(List.of(Progress.startAt(0, 5, 0)), next.take().getPartitionsList());
        next.fail(status(code, ""));
        assertEquals(code, failure(record).code());
      }
      assertTrue(it.reader.hasEnded());
    }
  }

  @Test
  void skippedDamageAndAQuotaAreLogged() throws Exception {
    var it = open(client.reader("t").skipDamaged());
    assertTrue(it.stream.take().getSkipDamaged());
    var message = ConsumeResponse.newBuilder();
    message.getHeartbeatBuilder().setThrottledMs(600);
    for (int beat = 0; beat < 4; beat++) {
      it.stream.send(message.build());
    }
    message.getGapBuilder().setFromOffset(5).setToOffset(9).setDamaged(true);
    it.stream.send(message.build());
    message.getEndBuilder();
    it.stream.send(message.build());
    assertNull(it.reader.take());
    assertEquals("7:0=9", it.reader.position().toString());
    assertEquals(1, stderr.count("damaged records were skipped"));
    assertEquals(1, stderr.count("a quota has delayed the records of t"));
  }

  @Test
  void anOutageIsLoggedAfterASecondThenRarelyAndAtItsEnd() {
    var outage = new Outage(new Log(Reader.class), "the subject");
    var cut = Fixtures.error(Status.Code.UNAVAILABLE, "NOT_READY");
    outage.fail(cut, 0, Outage.QUIET_MS - 1);
    outage.end();
    assertEquals(0, stderr.count("the subject"));
    for (long now = 0; now < 65_000; now += 1_000) {
      outage.fail(cut, now, now);
    }
    outage.end();
    assertEquals(3, stderr.count("the subject waits"));
    assertEquals(1, stderr.count("the subject goes on"));
  }

  private Opened open(Reader.Builder builder) throws InterruptedException {
    var opening = async(builder::open);
    var started = ConsumeResponse.newBuilder();
    started.getStartedBuilder().setTopicId(7).setHeartbeatIntervalMs(60_000);
    started.getStartedBuilder().addPositionsBuilder().setNextOffset(5).setEndOffset(9);
    var stream = broker.accept();
    stream.send(started.build());
    return new Opened(opening.join(), stream);
  }
}
