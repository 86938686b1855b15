package io.kelda.client;

import static io.kelda.client.Fixtures.assertFails;
import static io.kelda.client.Fixtures.record;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.RecordBatch;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.IntStream;
import net.jpountz.lz4.LZ4FrameInputStream;
import org.junit.jupiter.api.Test;

class FormatsTest {
  @Test
  void keysGoWhereKafkaPutsThem() {
    var hashes =
        Map.of(
            "21",
            -973932308,
            "foobar",
            -790332482,
            "a-little-bit-long-string",
            -985981536,
            "abc",
            479470107);
    hashes.forEach((key, hash) ->
        assertEquals(
            (hash & Integer.MAX_VALUE) % 9973, Partitioner.partition(key.getBytes(UTF_8), 9973)));
  }

  @Test
  void eachCompressionReturnsItsRecords() {
    var records =
        IntStream.range(0, 20_000)
            .mapToObj(i -> record(i % 2 == 0 ? null : "", "value " + i))
            .toList();
    for (Compression compression : Compression.values()) {
      assertEquals(records, Batches.unpack(Batches.pack(records, compression)));
    }
  }

  @Test
  void aWrongChecksumOrCountIsDataLoss() {
    RecordBatch batch = Batches.pack(List.of(record("a", "b"), record("c", "d")), Compression.NONE);
    for (var wrong :
        List.of(
            batch.toBuilder().setCrc32C(1),
            batch.toBuilder().setRecordCount(1),
            batch.toBuilder().setRecordCount(3))) {
      assertFails(Status.Code.DATA_LOSS, () -> Batches.unpack(wrong.build()));
    }
  }

  @Test
  void bombsAreRefused() {
    var records = List.of(ProducerRecord.ofBytes(null, new byte[16 << 20]).message());
    for (Compression compression : Compression.values()) {
      RecordBatch bomb = Batches.pack(records, compression);
      assertFails(Status.Code.DATA_LOSS, () -> Batches.unpack(bomb));
    }
  }

  @Test
  void anLz4BlockMayReachIntoTheOneBeforeButAFrameMustBeWhole() throws IOException {
    // A raw block "abc"; then a match of 7 bytes at distance 3, and the literal "!".
    byte[] frame =
        HexFormat.of()
            .parseHex("04224d184040c0" + "03000080616263" + "050000000303001021" + "00000000");
    assertEquals("abcabcabca!", Lz4Frame.decode(frame, 100).toStringUtf8());
    // Lz4Frame can go when the library takes this frame.
    assertThrows(
        Exception.class,
        () -> new LZ4FrameInputStream(new ByteArrayInputStream(frame)).readAllBytes());
    for (int length = 0; length <= frame.length + 1; length++) {
      byte[] other = Arrays.copyOf(frame, length);
      if (length != frame.length) {
        assertThrows(IOException.class, () -> Lz4Frame.decode(other, 100));
      }
    }
  }

  @Test
  void aPositionHasOneForm() {
    String text = "18446744073709551615:0=120,10=88";
    assertEquals(text, Position.parse(text).toString());
    for (String wrong :
        List.of(
            "",
            "7",
            "7:",
            "7:0",
            "+7:0=1",
            "7:0=-1",
            "7:1=1,0=1",
            "7:0=1,0=2",
            "7:0=1,",
            "7:0= 1")) {
      assertFails(Status.Code.INVALID_ARGUMENT, () -> Position.parse(wrong));
    }
  }

  @Test
  void anErrorKnowsItsReasonAndAnUnknownOneGoesByItsCode() {
    var known = Fixtures.error(Status.Code.UNAVAILABLE, "NO_LEADER");
    assertEquals(ErrorReason.ERROR_REASON_NO_LEADER, known.reason());
    assertEquals(Map.of("topic", "t"), known.metadata());
    assertTrue(known.isRetryable());
    assertFalse(Fixtures.error(Status.Code.UNAVAILABLE, "UNKNOWN_TOPIC").isRetryable());
    var unknown = Fixtures.error(Status.Code.RESOURCE_EXHAUSTED, "NEW");
    assertEquals(ErrorReason.UNRECOGNIZED, unknown.reason());
    assertEquals(Optional.of("NEW"), unknown.reasonText());
    assertTrue(unknown.isRetryable());
    assertFalse(Fixtures.error(Status.Code.ABORTED, "NEW").isRetryable());
  }

  @Test
  void aRetryIsNeitherBeforeRetryInfoNorAfterTheDeadline() {
    var error =
        KeldaException.of(
            Fixtures.delayed(Fixtures.status(Status.Code.RESOURCE_EXHAUSTED, "OVERLOADED"), 3));
    var patience = new Patience(5_000, 0);
    assertTrue(patience.retryAt(error, true, 0) >= 3_000);
    assertSame(
        error, assertThrows(KeldaException.class, () -> patience.retryAt(error, true, 3_000)));
    patience.opened();
    assertTrue(patience.retryAt(error, true, 60_000) >= 63_000);
  }

  @Test
  void aPauseOfTheCallerUsesATenthOfTheTimeoutAtMost() {
    var patience = new Patience(5_000, 0);
    patience.excuse(400);
    assertEquals(5_000, patience.deadline());
    patience.excuse(60_000);
    assertEquals(64_500, patience.deadline());
    patience.opened();
    patience.excuse(60_000);
    assertEquals(Clock.NEVER, patience.deadline());
  }
}
