package io.kelda.client;

import static io.kelda.v1.GroupMode.GROUP_MODE_LOG;
import static io.kelda.v1.GroupMode.GROUP_MODE_QUEUE;
import static io.kelda.v1.GroupMode.GROUP_MODE_QUEUE_BY_KEY;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.client.Backlog.Job;
import io.kelda.v1.AssignedPartition;
import io.kelda.v1.GroupMode;
import io.kelda.v1.GroupOutcome;
import io.kelda.v1.GroupRecords;
import io.kelda.v1.OffsetRange;
import io.kelda.v1.Settlement;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class SessionTest {
  private static final long LEASE_ID = 5;

  private final Session session = new Session(SubscribeHello.getDefaultInstance(), 3);

  @Test
  void aPartitionHasOneHandlerAtATimeAndCommitsAfterIt() {
    own(false, 1);
    records(1, 0, "a", "b");
    Job job = session.start();
    assertNull(session.start());
    assertEquals(List.of(), sent());
    session.finish(job, null);
    assertEquals(List.of("commit 1"), sent());
    assertEquals(1, session.start().offset());
  }

  @Test
  void aRevokeWaitsForTheHandlerAndUntilItsCommitIsChecked() {
    own(false, 1);
    records(1, 0, "a", "b");
    Job job = session.start();
    take(event -> event.getRevokeBuilder().addPartitions(partition(1)), 0);
    assertEquals(List.of(), sent());
    session.finish(job, null);
    assertNull(session.start());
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
    session.finish(session.start(), null);
    sent();
    assertEquals("token", session.hello().getHello().getResumeToken());
    own(true, 1);
    assertEquals(List.of("commit 1"), sent());
    records(1, 0, "a", "b");
    Job job = session.start();
    assertEquals(1, job.offset());
    session.finish(job, null);
    assertNull(session.start());
  }

  @Test
  void aHandlerOfALostEpochHoldsItsPartitionUpAndCommitsNothing() {
    own(false, 1);
    records(1, 0, "a", "b");
    Job old = session.start();
    take(event -> event.getAssignBuilder().addPartitions(partition(2)), 0);
    records(1, 2, "stale");
    records(2, 0, "a");
    assertNull(session.start());
    session.finish(old, null);
    assertEquals(List.of(), sent());
    assertEquals(0, session.start().offset());
  }

  @Test
  void anErrorInLogModeEndsTheMemberWithoutACommit() {
    own(false, 1);
    records(1, 0, "a", "b");
    var error = new IOException();
    session.finish(session.start(), error);
    assertNull(session.start());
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
    session.finish(session.start(), null);
    assertEquals(List.of("commit 9"), sent());
  }

  @Test
  void aStopWaitsToRepeatACommitUntilItsAnswerIsFinal() {
    own(false, 1);
    records(1, 0, "a");
    session.finish(session.start(), null);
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
    List<Job> jobs = List.of(session.start(), session.start(), session.start());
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
    IntStream.range(0, 3).forEach(i -> assertNotNull(session.start()));
    assertNull(session.start());
  }

  @Test
  void aKeyHasOneHandlerAtATimeAndOtherKeysPass() {
    welcome(GROUP_MODE_QUEUE_BY_KEY, false);
    records(0, 0, "a", "a", "b");
    Job first = session.start();
    assertEquals(2, session.start().offset());
    assertNull(session.start());
    session.finish(first, null);
    assertEquals(1, session.start().offset());
  }

  @Test
  void aLeaseIsExtendedWhileItsRecordsWaitOrRun() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b");
    session.start();
    assertEquals(300, session.wakeAt());
    session.tick(300);
    assertEquals(List.of("EXTEND 0-2"), sent());
    take(event -> event.getConfirmBuilder().setCorrelationId(1), 310);
    assertEquals(600, session.wakeAt());
    session.tick(1_000);
    assertNotNull(session.start());
  }

  @Test
  void aRecordWhoseLeaseMayHaveEndedDoesNotStart() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a");
    session.tick(900);
    assertNull(session.start());
    assertEquals(List.of("RELEASE 0-1"), sent());
  }

  @Test
  void aLeaseThatIsSentAgainDoesNotRunTwice() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a");
    session.start();
    assertEquals(LEASE_ID, session.hello().getHello().getLastLeaseId());
    welcome(GROUP_MODE_QUEUE, true);
    records(0, 0, "a");
    assertNull(session.start());
  }

  @Test
  void aResumedQueueKeepsItsWaitingRecordsDespiteAnAssignment() {
    welcome(GROUP_MODE_QUEUE, false);
    take(event -> event.getAssignBuilder().addPartitions(partition(1)), 0);
    records(0, 0, "a");
    welcome(GROUP_MODE_QUEUE, true);
    assertNotNull(session.start());
  }

  @Test
  void aSessionThatIsNotResumedForgetsEverything() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b", "c");
    session.finish(session.start(), null);
    sent();
    Job running = session.start();
    welcome(GROUP_MODE_QUEUE, false);
    session.finish(running, null);
    assertNull(session.start());
    assertEquals(List.of(), sent());
    assertEquals(0, session.hello().getHello().getLastLeaseId());
  }

  @Test
  void aStopReleasesWhatWaitsAndEndsAfterTheLastConfirm() {
    welcome(GROUP_MODE_QUEUE, false);
    records(0, 0, "a", "b");
    Job job = session.start();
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
    session.finish(session.start(), null);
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
    assertNull(session.start());
  }

  @Test
  void aTopicThatWasMadeAgainStartsAtItsFirstRecord() {
    own(false, 1);
    records(1, 0, "old");
    session.finish(session.start(), null);
    take(
        event -> event.getAssignBuilder().addPartitions(partition(1).toBuilder().setTopicId(8)), 0);
    records(1, 0, "new");
    assertNotNull(session.start());
  }

  @Test
  void largeRecordsStopTheCredit() {
    own(false, 1);
    sent();
    records(1, 0, "x".repeat(16 << 20));
    session.start();
    take(event -> event.getRecordsBuilder().getCreditBuilder().setBytes(16 << 20), 0);
    assertNull(session.message());
  }

  /** Refuses a commit or a settlement, and asks for a pause of a second. */
  private void refuse(long correlationId, Status.Code code, String reason) {
    var outcome =
        GroupOutcome.newBuilder()
            .addRefusedIndexes(0)
            .setError(Fixtures.delayed(Fixtures.status(code, reason), 1));
    take(event -> event.getConfirmBuilder().setCorrelationId(correlationId).setOutcome(outcome), 0);
  }

  private void take(Consumer<SubscribeResponse.Builder> fill, long now) {
    var event = SubscribeResponse.newBuilder();
    fill.accept(event);
    session.take(event.build(), now);
  }

  private void welcome(GroupMode mode, boolean isResumed) {
    take(
        event ->
            event
                .getWelcomeBuilder()
                .setMode(mode)
                .setResumed(isResumed)
                .setResumeToken("token")
                .getConfigBuilder()
                .setLeaseMs(900),
        0);
  }

  private void own(boolean isResumed, long epoch) {
    welcome(GROUP_MODE_LOG, isResumed);
    take(event -> event.getAssignBuilder().addPartitions(partition(epoch)), 0);
  }

  private static AssignedPartition partition(long epoch) {
    return AssignedPartition.newBuilder().setTopic("t").setEpoch(epoch).build();
  }

  private void records(long epoch, long firstOffset, String... keys) {
    var records =
        GroupRecords.newBuilder()
            .setTopic("t")
            .setEpoch(epoch)
            .setLeaseId(LEASE_ID)
            .setLeaseLeftMs(900);
    records.getCreditBuilder().setRecords(keys.length);
    for (int index = 0; index < keys.length; index++) {
      records
          .addRecordsBuilder()
          .setOffset(firstOffset + index)
          .setRecord(Fixtures.record(keys[index], "v"));
    }
    take(event -> event.setRecords(records), 0);
  }

  /** All messages but credits. */
  private List<String> sent() {
    var sent = new ArrayList<String>();
    for (var message = session.message(); message != null; message = session.message()) {
      if (!message.hasCredit()) {
        sent.add(describe(message));
      }
    }
    return sent;
  }

  private static String describe(SubscribeRequest message) {
    if (message.hasCommit()) {
      return "commit " + message.getCommit().getOffsets(0).getOffset();
    }
    if (message.hasRevokeDone()) {
      return "revoke done";
    }
    return message.getSettle().getSettlementsList().stream()
        .map(SessionTest::describe)
        .collect(Collectors.joining(", "));
  }

  private static String describe(Settlement settlement) {
    OffsetRange range = settlement.getRanges(0);
    String action = settlement.getAction().name().replace("SETTLE_ACTION_", "");
    return action + " " + range.getStartOffset() + "-" + range.getEndOffset();
  }
}
