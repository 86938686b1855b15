package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.client.Outbox.Refusal;
import io.kelda.v1.RecordBatch;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class OutboxTest {
  private static final KeldaException OUT_OF_ORDER =
      Fixtures.error(Status.Code.FAILED_PRECONDITION, "SEQUENCE_OUT_OF_ORDER");
  private static final KeldaException INVALID =
      Fixtures.error(Status.Code.INVALID_ARGUMENT, "INVALID_FIELD");

  private final Outbox outbox = new Outbox();

  @Test
  void aNewStreamRepeatsWhatHasNoAckWithItsOldSequences() {
    admit(0, 1, 0, 0);
    assertEquals(List.of("0:0", "1:0", "0:1"), send(3));
    outbox.acknowledge(outbox.find(1));
    outbox.restart();
    assertEquals(List.of("0:0", "0:1", "0:2"), send(9));
  }

  @Test
  void batchesBehindAFailedOneGoOnInTheNextEpoch() {
    admit(0, 0, 1);
    send(9);
    assertEquals(Refusal.FAILED, outbox.refuse(outbox.find(0), INVALID));
    assertEquals(Refusal.PARKED, outbox.refuse(outbox.find(1), OUT_OF_ORDER));
    assertFalse(outbox.hasRoom(9));
    assertFalse(outbox.advanceEpoch());
    assertEquals(List.of(), send(9));
    outbox.acknowledge(outbox.find(2));
    assertTrue(outbox.advanceEpoch());
    assertEquals(1, outbox.epoch());
    admit(0, 1);
    assertEquals(List.of("0:0", "0:1", "1:0"), send(9));
  }

  @Test
  void aBatchThatMayHaveBeenWrittenNeverGetsANewSequence() {
    admit(0, 0);
    send(9);
    assertEquals(1, outbox.expire(0).size());
    outbox.restart();
    assertFalse(outbox.advanceEpoch());
    assertEquals(List.of("0:1"), send(9));
    assertEquals(Refusal.FAILED, outbox.refuse(outbox.find(2), OUT_OF_ORDER));
    assertTrue(outbox.advanceEpoch());
  }

  @Test
  void anErrorThatMayPassRestartsTheStream() {
    admit(0, 0);
    send(9);
    assertEquals(Refusal.RESTART, outbox.refuse(outbox.find(1), OUT_OF_ORDER));
    assertEquals(
        Refusal.RESTART,
        outbox.refuse(outbox.find(0), Fixtures.error(Status.Code.UNAVAILABLE, "NO_LEADER")));
    assertFalse(outbox.advanceEpoch());
  }

  @Test
  void aPartitionStaysWithin32SequencesOfItsOldestBatch() {
    admit(new int[31]);
    send(32);
    outbox.acknowledge(outbox.find(1));
    assertTrue(outbox.hasRoom(32));
    admit(0);
    assertFalse(outbox.hasRoom(32));
    outbox.acknowledge(outbox.find(0));
    assertTrue(outbox.hasRoom(32));
  }

  @Test
  void aQuotaRenewsTheTimeouts() {
    admit(0);
    outbox.renew(0, 500);
    assertEquals(List.of(), outbox.expire(499));
    assertEquals(500, outbox.waitsSince());
  }

  @Test
  void invalidRecordsFailAloneOverSeveralRefusals() {
    List<Result<Receipt>> results = admitValues("a", "b", "c", "d", "e");
    assertEquals(List.of("0:0"), send(9));
    Outbox.Entry entry = outbox.find(0);
    long weight = entry.batch.weight();
    outbox.removeInvalid(entry, Map.of(2, INVALID), Compression.GZIP);
    assertEquals(List.of("0:0"), send(9));
    outbox.removeInvalid(entry, Map.of(0, INVALID, 2, INVALID), Compression.GZIP);
    var rest = List.of(Fixtures.record("k", "b"), Fixtures.record("k", "e"));
    assertEquals(rest, Batches.unpack(outbox.next(9, 0).getBatch()));
    entry.batch.succeed(7);
    var offsets =
        results.stream().map(it -> it.isCompletedExceptionally() ? -1 : it.getNow(null).offset());
    assertEquals(List.of(-1L, 7L, -1L, -1L, 8L), offsets.toList());
    assertEquals(weight, entry.batch.weight());
  }

  @Test
  void batchesBehindInvalidRecordsFollowOneByOneInTheSameEpoch() {
    admitValues("bad");
    admit(0, 0, 0);
    send(3);
    outbox.removeInvalid(outbox.find(0), Map.of(0, INVALID), Compression.NONE);
    assertEquals(Refusal.PARKED, outbox.refuse(outbox.find(2), OUT_OF_ORDER));
    assertFalse(outbox.hasRoom(9));
    assertEquals(List.of(), send(9));
    assertEquals(Refusal.PARKED, outbox.refuse(outbox.find(1), OUT_OF_ORDER));
    assertFalse(outbox.advanceEpoch());
    for (int sequence = 0; sequence < 3; sequence++) {
      assertEquals(List.of("0:" + sequence), send(9));
      outbox.acknowledge(outbox.find(3 + sequence));
    }
  }

  @Test
  void invalidRecordsAfterALostStreamNeedTheNextEpoch() {
    admitValues("bad");
    admit(0);
    send(9);
    outbox.restart();
    send(9);
    outbox.removeInvalid(outbox.find(2), Map.of(0, INVALID), Compression.NONE);
    assertEquals(Refusal.PARKED, outbox.refuse(outbox.find(3), OUT_OF_ORDER));
    assertTrue(outbox.advanceEpoch());
    assertEquals(List.of("0:0"), send(9));
  }

  private List<Result<Receipt>> admitValues(String... values) {
    var batch = new Batch(0, 0, 0);
    var results = new ArrayList<Result<Receipt>>();
    for (String value : values) {
      Result<Receipt> result = Fixtures.result();
      results.add(result);
      batch.add(Fixtures.record("k", value), result);
    }
    outbox.admit(batch, batch.pack(Compression.GZIP));
    return results;
  }

  /** Each batch is a millisecond younger than the one before. */
  private void admit(int... partitions) {
    for (int index = 0; index < partitions.length; index++) {
      outbox.admit(new Batch(index, partitions[index], index), RecordBatch.getDefaultInstance());
    }
  }

  private List<String> send(int window) {
    var sent = new ArrayList<String>();
    for (var append = outbox.next(window, 0); append != null; append = outbox.next(window, 0)) {
      sent.add(append.getPartition() + ":" + append.getSequence());
    }
    return sent;
  }
}
