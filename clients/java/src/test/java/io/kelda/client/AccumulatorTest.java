package io.kelda.client;

import static io.kelda.client.Fixtures.assertFails;
import static io.kelda.client.Fixtures.record;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.LogRecord;
import java.util.ArrayList;
import java.util.List;
import java.util.OptionalInt;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class AccumulatorTest {
  private static final LogRecord THIRD = record(null, "x".repeat(300));

  private final Accumulator accumulator = new Accumulator(1000, 1500, 10);

  AccumulatorTest() {
    accumulator.update(Fixtures.WELCOME.getLimits(), 3);
  }

  @Test
  void aBatchIsDueAfterItsLinger() {
    add(THIRD, OptionalInt.of(1));
    assertNull(accumulator.due(9));
    assertEquals(10, accumulator.dueAt());
    assertEquals(1, accumulator.due(10).partition);
  }

  @Test
  void aFullBatchPassesOneThatLingers() {
    add(THIRD, OptionalInt.of(0));
    IntStream.range(0, 4).forEach(i -> add(THIRD, OptionalInt.of(1)));
    Batch full = accumulator.take(accumulator.due(0));
    assertEquals(List.of(1, 3), List.of(full.partition, full.count()));
    assertNull(accumulator.due(0));
  }

  @Test
  void recordsWithoutAKeyStayTogetherForOneBatch() {
    IntStream.range(0, 4).forEach(i -> add(THIRD, OptionalInt.empty()));
    Batch first = accumulator.take(accumulator.due(0));
    assertEquals(3, first.count());
    assertEquals((first.partition + 1) % 3, accumulator.oldest().partition);
  }

  @Test
  void aFullBatchWakesTheSenderAlsoIfNoNewOneBegins() {
    IntStream.range(0, 3).forEach(i -> add(record(null, "x"), OptionalInt.of(i)));
    IntStream.range(0, 3).forEach(i -> add(THIRD, OptionalInt.empty()));
    assertNull(accumulator.due(0));
    assertTrue(accumulator.add(THIRD, OptionalInt.empty(), Fixtures.result(), 0));
    assertEquals(4, accumulator.due(0).count());
  }

  @Test
  void aBatchHoldsItsRoomAndItsFlushUntilItIsResolved() {
    IntStream.range(0, 4).forEach(i -> add(THIRD, OptionalInt.of(0)));
    long mark = accumulator.mark();
    Batch first = accumulator.take(accumulator.oldest());
    Batch second = accumulator.take(accumulator.oldest());
    assertFalse(accumulator.hasRoom(THIRD));
    accumulator.resolve(second);
    assertTrue(accumulator.hasRoom(THIRD));
    assertFalse(accumulator.isResolved(mark));
    add(THIRD, OptionalInt.of(0));
    accumulator.resolve(first);
    assertTrue(accumulator.isResolved(mark));
  }

  @Test
  void aRecordThatWouldSpoilItsBatchIsRefused() {
    var longKey = ProducerRecord.builder().header("k".repeat(256), new byte[0]).build().message();
    assertFails(
        Status.Code.INVALID_ARGUMENT, () -> accumulator.check(longKey, OptionalInt.empty()));
    assertFails(
        Status.Code.INVALID_ARGUMENT,
        () -> accumulator.check(record(null, "x".repeat(998)), OptionalInt.empty()));
    assertFails(Status.Code.INVALID_ARGUMENT, () -> accumulator.check(THIRD, OptionalInt.of(3)));
    accumulator.check(record(null, "x".repeat(997)), OptionalInt.of(2));
  }

  @Test
  void withoutALingerAFewRecordsDoNotWaitForEachOther() {
    var adaptive = new Accumulator(1000, 1500, Accumulator.ADAPTIVE);
    adaptive.update(Fixtures.WELCOME.getLimits(), 1);
    for (int sent = 0; sent < 16; sent++) {
      adaptive.add(record(null, "x"), OptionalInt.of(0), Fixtures.result(), 0);
      assertEquals(1, adaptive.take(adaptive.due(0)).count());
    }
    adaptive.add(record(null, "x"), OptionalInt.of(0), Fixtures.result(), 0);
    assertNull(adaptive.due(1_000));
  }

  @Test
  void withoutALingerABatchIsDueAtOnceUnlessItsPartitionHasOneInFlight() {
    var adaptive = new Accumulator(1000, 1500, Accumulator.ADAPTIVE);
    adaptive.update(Fixtures.WELCOME.getLimits(), 3);
    IntStream.range(0, 16)
        .forEach(it -> adaptive.add(record(null, "x"), OptionalInt.of(0), Fixtures.result(), 0));
    Batch first = adaptive.take(adaptive.due(0));
    IntStream.of(0, 0, 1)
        .forEach(it -> adaptive.add(THIRD, OptionalInt.of(it), Fixtures.result(), 0));
    assertEquals(1, adaptive.take(adaptive.due(0)).partition);
    assertNull(adaptive.due(1_000));
    assertEquals(Clock.NEVER, adaptive.dueAt());
    adaptive.resolve(first);
    assertEquals(2, adaptive.due(0).count());
  }

  @Test
  void recordsWithoutAKeyStayForAMomentAndDoNotWaitForThat() {
    var adaptive = new Accumulator(1000, 1500, Accumulator.ADAPTIVE);
    adaptive.update(Fixtures.WELCOME.getLimits(), 9);
    var sent = new ArrayList<Integer>();
    for (long[] times : new long[][] {{0}, {9}, {10}, {19, 30}, {31}}) {
      for (long now : times) {
        adaptive.add(record(null, "x"), OptionalInt.empty(), Fixtures.result(), now);
      }
      sent.add(adaptive.take(adaptive.due(0)).partition);
    }
    assertEquals(
        List.of(0, 0, 1, 1, 2), sent.stream().map(it -> (it + 9 - sent.get(0)) % 9).toList());
  }

  private void add(LogRecord record, OptionalInt partition) {
    accumulator.add(record, partition, Fixtures.result(), 0);
  }
}
