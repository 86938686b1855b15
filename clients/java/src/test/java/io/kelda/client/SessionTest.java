package io.kelda.client;

import static io.kelda.v1.GroupMode.GROUP_MODE_QUEUE;
import static io.kelda.v1.GroupMode.GROUP_MODE_QUEUE_BY_KEY;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import java.io.IOException;
import java.util.List;
import java.util.OptionalInt;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class SessionTest extends SessionScript {
  @Test
  void aPartitionHasOneHandlerAtATimeAndCommitsAfterIt() {
    own(false, 1);
    records(1, 0, "a", "b");
    Run job = session.start(0);
    assertNull(session.start(0));
    assertEquals(List.of(), sent());
    session.finish(job, null);
    assertEquals(List.of("commit 1"), sent());
    assertEquals(1, session.start(0).offset());
  }

  @Test
  void aRevokeWaitsForTheHandlerAndUntilItsCommitIsChecked() {
    own(false, 1);
    records(1, 0, "a", "b");
    Run job = session.start(0);
    take(event -> event.getRevokeBuilder().addPartitions(partition(1)), 0);
    assertEquals(List.of(), sent());
    session.finish(job, null);
    assertNull(session.start(0));
    assertEquals(List.of("commit 1"), sent());
    refuse(1, Status.Code.UNAVAILABLE, "NO_LEADER");
    assertEquals(List.of(), sent());
    session.tick(session.wakeAt());
    assertEquals(List.of("commit 1"), sent());
    take(event -> event.getConfirmBuilder().setCorrelationId(2), 0);
    assertEquals(List.of("revoke done"), sent());
  }

  @Test
  void aResumedSessionRepeatsItsCommitAndNoRecord() {
    own(false, 1);
    records(1, 0, "a", "b");
    session.finish(session.start(0), null);
    sent();
    assertEquals("token", session.hello().getHello().getResumeToken());
    own(true, 1);
    assertEquals(List.of("commit 1"), sent());
    records(1, 0, "a", "b");
    Run job = session.start(0);
    assertEquals(1, job.offset());
    session.finish(job, null);
    assertNull(session.start(0));
  }

  @Test
  void aHandlerOfALostEpochHoldsItsPartitionUpAndCommitsNothing() {
    own(false, 1);
    records(1, 0, "a", "b");
    Run old = session.start(0);
    take(event -> event.getAssignBuilder().addPartitions(partition(2)), 0);
    records(1, 2, "stale");
    records(2, 0, "a");
    assertNull(session.start(0));
    session.finish(old, null);
    assertEquals(List.of(), sent());
    assertEquals(0, session.start(0).offset());
  }

  @Test
  void anErrorInLogModeEndsTheMemberWithoutACommit() {
    own(false, 1);
    records(1, 0, "a", "b");
    var error = new IOException();
    session.finish(session.start(0), error);
    assertNull(session.start(0));
    assertEquals(List.of(), sent());
    assertTrue(session.isFinished());
    assertSame(error, session.failure());
  }

  @Test
  void aGapIsCommittedAfterTheRecordsBeforeIt() {
    own(false, 1);
    records(1, 0, "a");
    take(event -> event.getGapBuilder().setTopic("t").setFromOffset(1).setToOffset(9), 0);
    assertEquals(List.of(), sent());
    session.finish(session.start(0), null);
    assertEquals(List.of("commit 9"), sent());
  }

  @Test
  void aStopWaitsToRepeatACommitUntilItsAnswerIsFinal() {
    own(false, 1);
    records(1, 0, "a");
    session.finish(session.start(0), null);
    session.stop();
    sent();
    refuse(1, Status.Code.UNAVAILABLE, "NO_LEADER");
    assertFalse(session.isFinished());
    session.tick(1_000);
    assertEquals(List.of(), sent());
    session.tick(session.wakeAt());
    assertEquals(List.of("commit 1"), sent());
    refuse(2, Status.Code.FAILED_PRECONDITION, "STALE_EPOCH");
    assertTrue(session.isFinished());
  }

  @Test
  void aQueueSettlesByTheOutcomeAndAsksOnlyForWhatItCanRun() {
    welcome(GROUP_MODE_QUEUE, false);
    assertEquals(3, session.message().getCredit().getRecords());
    records(0, 0, "a", "a", "a");
    assertNull(session.message());
    List<Run> jobs = List.of(session.start(0), session.start(0), session.start(0));
    session.finish(jobs.get(0), null);
    session.finish(jobs.get(1), new IOException());
    session.finish(jobs.get(2), new RejectException("no"));
    assertEquals("ACK 0-1, NACK 1-2, REJECT 2-3", describe(session.message()));
    assertEquals(3, session.message().getCredit().getRecords());
  }

  @Test
  void theConcurrencyHoldsWhenTheCreditIsOverdrawn() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b", "c", "d");
    IntStream.range(0, 3).forEach(i -> assertNotNull(session.start(0)));
    assertNull(session.start(0));
  }

  @Test
  void aKeyHasOneHandlerAtATimeAndOtherKeysPass() {
    welcome(GROUP_MODE_QUEUE_BY_KEY, false);
    records(0, 0, "a", "a", "b");
    Run first = session.start(0);
    assertEquals(2, session.start(0).offset());
    assertNull(session.start(0));
    session.finish(first, null);
    assertEquals(1, session.start(0).offset());
  }

  @Test
  void aLeaseIsExtendedWhileItsRecordsWaitOrRun() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b");
    session.start(0);
    assertEquals(300, session.wakeAt());
    session.tick(300);
    assertEquals(List.of("EXTEND 0-2"), sent());
    take(event -> event.getConfirmBuilder().setCorrelationId(1), 310);
    assertEquals(600, session.wakeAt());
    session.tick(1_000);
    assertNotNull(session.start(0));
  }

  @Test
  void aRecordWhoseLeaseMayHaveEndedDoesNotStart() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a");
    session.tick(900);
    assertNull(session.start(0));
    assertEquals(List.of("RELEASE 0-1"), sent());
  }

  @Test
  void aLeaseThatIsSentAgainDoesNotRunTwice() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a");
    session.start(0);
    assertEquals(LEASE_ID, session.hello().getHello().getLastLeaseId());
    welcome(GROUP_MODE_QUEUE, true);
    records(0, 0, "a");
    assertNull(session.start(0));
  }

  @Test
  void aResumedQueueKeepsItsWaitingRecordsDespiteAnAssignment() {
    welcome(GROUP_MODE_QUEUE, false);
    take(event -> event.getAssignBuilder().addPartitions(partition(1)), 0);
    records(0, 0, "a");
    welcome(GROUP_MODE_QUEUE, true);
    assertNotNull(session.start(0));
  }

  @Test
  void aSessionThatIsNotResumedForgetsEverything() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b", "c");
    session.finish(session.start(0), null);
    sent();
    Run running = session.start(0);
    welcome(GROUP_MODE_QUEUE, false);
    session.finish(running, null);
    assertNull(session.start(0));
    assertEquals(List.of(), sent());
    assertEquals(0, session.hello().getHello().getLastLeaseId());
  }

  @Test
  void aStopReleasesWhatWaitsAndEndsAfterTheLastConfirm() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b");
    Run job = session.start(0);
    session.stop();
    session.tick(0);
    assertFalse(session.isFinished());
    session.finish(job, null);
    assertEquals("RELEASE 1-2, ACK 0-1", describe(session.message()));
    assertNull(session.message());
    assertFalse(session.isFinished());
    take(event -> event.getConfirmBuilder().setCorrelationId(1), 0);
    assertTrue(session.isFinished());
  }

  @Test
  void aMemberThatWaitsForItsLastConfirmExtendsNoLease() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b");
    session.finish(session.start(0), null);
    session.stop();
    session.tick(300);
    assertEquals(List.of("ACK 0-1"), sent());
    assertEquals(Clock.NEVER, session.wakeAt());
  }

  @Test
  void aRecordWhoseExtensionIsRefusedDoesNotStart() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a");
    session.tick(300);
    sent();
    refuse(1, Status.Code.FAILED_PRECONDITION, "LEASE_LOST");
    session.tick(310);
    assertNull(session.start(0));
  }

  @Test
  void aTopicThatWasMadeAgainStartsAtItsFirstRecord() {
    own(false, 1);
    records(1, 0, "old");
    session.finish(session.start(0), null);
    take(
        event -> event.getAssignBuilder().addPartitions(partition(1).toBuilder().setTopicId(8)), 0);
    records(1, 0, "new");
    assertNotNull(session.start(0));
  }

  @Test
  void acksOfPrefetchedRecordsGatherUntilAConfirmANackOrTheNextCredit() {
    begin(1, 1, OptionalInt.of(20), 3_600_000);
    welcome(GROUP_MODE_QUEUE, false);
    var sent = sent();
    records(0, 0, "k".repeat(21).split(""));
    for (int offset = 0; offset < 11; offset++) {
      session.finish(session.start(0), offset == 5 ? new IllegalStateException() : null);
      if (offset == 3) {
        take(event -> event.getConfirmBuilder().setCorrelationId(1), 0);
      }
      sent.addAll(sent());
    }
    assertEquals(List.of("ACK 0-1", "ACK 1-4", "ACK 4-5, NACK 5-6", "ACK 6-11"), sent);
  }

  @Test
  void largeRecordsStopTheCredit() {
    own(false, 1);
    sent();
    records(1, 0, "x".repeat(16 << 20));
    session.start(0);
    take(event -> event.getRecordsBuilder().getCreditBuilder().setBytes(16 << 20), 0);
    assertNull(session.message());
  }
}
