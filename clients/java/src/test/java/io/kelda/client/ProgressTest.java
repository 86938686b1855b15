package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.Boundary;
import io.kelda.v1.ConsumeGap;
import io.kelda.v1.ConsumeRequest;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.RecordBatch;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import org.junit.jupiter.api.Test;

class ProgressTest {
  private final List<Gap> gaps = new ArrayList<>();

  @Test
  void thePositionFollowsTheRecordsThatWereTaken() {
    Progress progress = started(true, 11, 13);
    progress.take(records(10, 3));
    StoredRecord first = progress.next();
    assertEquals(List.of(11L, 99L), List.of(first.offset(), first.timestamp().toEpochMilli()));
    assertEquals("7:0=12", progress.position().toString());
    assertEquals(12, progress.next().offset());
    assertNull(progress.next());
  }

  @Test
  void aFollowerResumesAllPartitionsOfTheSameTopic() {
    ConsumeRequest request = started(true, 5, 5).resume();
    assertEquals(List.of(Progress.startAt(0, 5, 0)), request.getPartitionsList());
    assertEquals(7, request.getTopicId());
    assertTrue(request.getAllPartitions());
    assertFalse(request.hasStart());
  }

  @Test
  void withoutFollowItStopsAtTheFirstEndAlsoOnALaterStream() {
    Progress progress = started(false, 0, 1);
    assertFalse(progress.resume().getAllPartitions());
    progress.take(start(0, 3));
    progress.take(records(0, 3));
    assertEquals(0, progress.next().offset());
    assertNull(progress.next());
    assertEquals("7:0=1", progress.position().toString());
    assertNull(progress.resume());
    assertTrue(progress.hasEnded());
  }

  @Test
  void aGapIsToldAndMovesThePosition() {
    Progress progress = started(true, 5, 50);
    progress.take(
        ConsumeResponse.newBuilder()
            .setGap(ConsumeGap.newBuilder().setFromOffset(5).setToOffset(40))
            .build());
    assertEquals(List.of(new Gap("t", 0, 5, 40)), gaps);
    assertEquals("7:0=40", progress.position().toString());
  }

  @Test
  void aSparseBatchHasItsOwnOffsetsAndTimesAndTheEndMayBeInAHole() {
    Progress progress = started(false, 0, 6);
    progress.take(sparse(List.of(2L, 6L)));
    StoredRecord first = progress.next();
    assertEquals(List.of(2L, 90L), List.of(first.offset(), first.timestamp().toEpochMilli()));
    assertNull(progress.next());
    assertNull(progress.resume());
  }

  @Test
  void aMalformedSparseBatchIsRefused() {
    for (var holes : List.of(List.of(1L), List.of(5L, -1L), List.of(0L, Long.MAX_VALUE))) {
      Progress progress = started(true, 0, 6);
      progress.take(sparse(holes));
      assertEquals(
          Status.Code.DATA_LOSS, assertThrows(KeldaException.class, progress::next).code());
    }
  }

  @Test
  void theStartOfALaterStreamDoesNotHideMissedDeletions() {
    Progress progress = started(true, 5, 50);
    var later = start(5, 50).toBuilder();
    later.getStartedBuilder().getPositionsBuilder(0).setTombstoneHorizon(40);
    progress.take(later.build());
    assertEquals(0, progress.resume().getPartitions(0).getTombstoneHorizon());
    later.getGapBuilder().setFromOffset(5).setToOffset(5).setTombstoneHorizon(40);
    progress.take(later.build());
    assertTrue(gaps.get(0).deletionsMissed());
    assertEquals("7:0=5~40", new Position(7, progress.position().offsets()).toString());
  }

  private static ConsumeResponse sparse(List<Long> holes) {
    var response = records(0, 2).toBuilder();
    var batch = response.getRecordsBuilder().setNextOffset(10).getBatchesBuilder(0);
    batch.addAllHoles(holes).addAllAppendTimeDeltasMs(List.of(-9L, 1L));
    return response.build();
  }

  private Progress started(boolean follow, long next, long end) {
    var request =
        ConsumeRequest.newBuilder().setTopic("t").setFollow(follow).setAllPartitions(true);
    request.getStartBuilder().setBoundary(Boundary.BOUNDARY_LATEST);
    var progress = new Progress(request.build(), gaps::add);
    progress.take(start(next, end));
    return progress;
  }

  private static ConsumeResponse start(long next, long end) {
    var response = ConsumeResponse.newBuilder();
    response
        .getStartedBuilder()
        .setTopicId(7)
        .addPositionsBuilder()
        .setNextOffset(next)
        .setEndOffset(end);
    return response.build();
  }

  private static ConsumeResponse records(long base, int count) {
    RecordBatch batch =
        Batches.pack(Collections.nCopies(count, Fixtures.record("k", "v")), Compression.NONE);
    var response = ConsumeResponse.newBuilder();
    response
        .getRecordsBuilder()
        .setNextOffset(base + count)
        .addBatchesBuilder()
        .setBaseOffset(base)
        .setAppendTimeMs(99)
        .setBatch(batch);
    return response.build();
  }
}
