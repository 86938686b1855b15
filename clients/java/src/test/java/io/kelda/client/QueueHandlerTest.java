package io.kelda.client;

import static io.kelda.v1.GroupMode.GROUP_MODE_QUEUE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.Settlement;
import io.kelda.v1.SubscribeRequest;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.OptionalInt;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Long, failing and batch handlers in a queue, and the records that wait for them. */
class QueueHandlerTest extends SessionScript {
  private static final long HOUR = 3_600_000;

  @Test
  void atTheExtensionLimitAHandlerIsSignalledAndOnlyItsLeaseRunsOut() {
    queue(2, 1, ADAPTIVE, 250, "a", "b");
    Run hung = session.start(0);
    Run young = session.start(200);
    assertEquals(250, session.wakeAt());
    assertEquals(List.of(hung), session.tick(250));
    assertEquals(List.of(), session.tick(300));
    assertTrue(hung.context.isStopRequested());
    assertFalse(young.context.isStopRequested());
    assertEquals(List.of("EXTEND 1-2"), sent());
    hung.hasYielded = true;
    session.finish(hung, new IOException());
    assertEquals(List.of("NACK 0-1"), sent());
  }

  @Test
  void withoutExtensionsAHandlerHasOneLease() {
    queue(1, 1, ADAPTIVE, 0, "a");
    Run run = session.start(0);
    assertEquals(List.of(), session.tick(300));
    assertEquals(List.of(), sent());
    assertEquals(900, session.wakeAt());
    assertEquals(List.of(run), session.tick(900));
  }

  @Test
  void aRefusedExtensionSignalsTheHandler() {
    queue(1, 1, ADAPTIVE, HOUR, "a");
    Run run = session.start(0);
    session.tick(300);
    sent();
    assertFalse(run.context.isStopRequested());
    refuse(1, Status.Code.FAILED_PRECONDITION, "LEASE_LOST");
    session.tick(310);
    assertTrue(run.context.isStopRequested());
  }

  @Test
  void aRecordThatComesAgainDoesNotRunBesideItsOldHandler() {
    leaseLength = 90_000;
    queue(2, 1, ADAPTIVE, HOUR, "a");
    Run old = session.start(0);
    welcome(GROUP_MODE_QUEUE, false);
    assertTrue(old.context.isStopRequested());
    leaseId++;
    records(0, 0, "a");
    assertNull(session.start(0));
    session.tick(session.wakeAt());
    assertEquals(List.of("RELEASE 0-1"), sent());
    leaseId++;
    records(0, 0, "a");
    session.finish(old, null);
    assertNotNull(session.start(0));
  }

  @Test
  void aFixedPrefetchIsReleasedOnlyBehindAHungHandler() {
    leaseLength = 90_000;
    queue(1, 1, OptionalInt.of(2), 5_000);
    assertEquals(3, credit());
    records(0, 0, "a", "b", "c");
    session.start(0);
    session.tick(4_999);
    assertNull(session.message());
    session.tick(5_000);
    assertEquals("RELEASE 1-3", describe(session.message()));
    assertNull(session.message());
  }

  @Test
  void thePrefetchIsATenthOfASecondOfWork() {
    assertEquals(0, prefetchAfter(0, 0, true));
    assertEquals(1, prefetchAfter(1, 0, true));
    assertEquals(256, prefetchAfter(500, 0, true));
    assertEquals(20, prefetchAfter(500, 10, true));
    assertEquals(0, prefetchAfter(500, 101, true));
    assertEquals(0, prefetchAfter(500, 0, false));
  }

  @Test
  void aFastHandlerGetsRecordsAheadWhichAreReleasedWhenItTurnsSlow() {
    leaseLength = 90_000;
    queue(1, 1, ADAPTIVE, HOUR);
    assertEquals(1, credit());
    records(0, 0, "a");
    session.finish(session.start(0), null);
    assertEquals(2, credit());
    records(0, 1, "b", "c");
    session.start(500);
    assertEquals(1_000, session.wakeAt());
    session.tick(1_000);
    assertEquals("RELEASE 2-3", describe(session.message()));
    session.tick(1_001);
    assertNull(session.message());
  }

  @Test
  void aNackSaysWhetherABatchHasFailedAndCarriesItsDelay() {
    queue(2, 2, ADAPTIVE, HOUR);
    assertEquals(4, credit());
    records(0, 0, "a", "b", "c");
    session.finish(session.start(0), new IOException());
    session.finish(session.start(0), new NackException("later", Duration.ofSeconds(7)));
    SubscribeRequest message = session.message();
    assertEquals("NACK 0-2, NACK 2-3", describe(message));
    Settlement batch = message.getSettle().getSettlements(0);
    Settlement single = message.getSettle().getSettlements(1);
    assertTrue(batch.getBatchFailed() && !batch.hasDurationMs());
    assertTrue(single.hasBatchFailed() && !single.getBatchFailed());
    assertEquals(7_000, single.getDurationMs());
  }

  private void queue(int handlers, int batch, OptionalInt prefetch, long limit, String... keys) {
    begin(handlers, batch, prefetch, limit);
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, keys);
  }

  private long credit() {
    return Stream.generate(session::message)
        .takeWhile(Objects::nonNull)
        .mapToLong(it -> it.getCredit().getRecords())
        .sum();
  }

  private int prefetchAfter(int count, long millis, boolean isDone) {
    queue(1, 1, ADAPTIVE, HOUR, "a");
    Run run = session.start(0);
    run.nanos = millis * 1_000_000;
    var prefetch = new Prefetch(new Capacity(2, 1, ADAPTIVE, HOUR), new Backlog());
    IntStream.range(0, count).forEach(i -> prefetch.measure(run, isDone));
    return prefetch.ofQueue();
  }
}
