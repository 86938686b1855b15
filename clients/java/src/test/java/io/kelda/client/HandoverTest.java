package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Signals, listeners and batches in LOG mode. */
class HandoverTest extends SessionScript {

  @Test
  void theListenersEncloseTheHandlersAndTheRevokeWaitsForThem() {
    own(false, 7);
    records(7, 0, "a");
    var assign = session.startHandover();
    assertEquals(change(true, 7), assign);
    assertNull(session.start(0));
    session.finishHandover(assign, null);
    Run run = session.start(0);
    assertEquals(7, run.context.epoch());
    take(event -> event.getRevokeBuilder().addPartitions(partition(7)), 0);
    assertTrue(run.context.isStopRequested());
    assertNull(session.startHandover());
    run.hasYielded = true;
    session.finish(run, new IOException());
    var revoke = session.startHandover();
    assertEquals(change(false, 7), revoke);
    assertEquals(List.of(), sent());
    session.finishHandover(revoke, null);
    assertEquals(List.of("revoke done"), sent());
    assertNull(session.startHandover());
    assertNull(session.failure());
    assertFalse(session.needsReplay());
  }

  @Test
  void aLostEpochAndAStopAreRevokesButAResumeIsNone() {
    own(false, 1);
    expect(change(true, 1));
    records(1, 0, "a");
    Run run = session.start(0);
    own(true, 1);
    assertNull(session.startHandover());
    assertFalse(run.context.isStopRequested());
    own(true, 2);
    assertTrue(run.context.isStopRequested());
    assertNull(session.startHandover());
    session.finish(run, null);
    expect(change(false, 1));
    expect(change(true, 2));
    session.stop();
    expect(change(false, 2));
  }

  @Test
  void aRecordThatWasGivenUpIsNotSkippedIfItsPartitionStays() {
    own(false, 1);
    records(1, 0, "a", "b");
    Run run = session.start(0);
    run.hasYielded = true;
    session.finish(run, new IOException());
    assertNull(session.start(0));
    assertTrue(session.needsReplay());
    own(true, 1);
    records(1, 0, "a", "b");
    assertEquals(0, session.start(0).offset());
  }

  @Test
  void theBatchesOfAPartitionRunInTurnAndCommitTheirEnds() {
    begin(3, 2, ADAPTIVE, 0);
    own(false, 1);
    records(1, 0, "a", "b", "c", "d", "e");
    for (int end : List.of(2, 4, 5)) {
      Run run = session.start(0);
      assertNull(session.start(0));
      session.finish(run, null);
      assertEquals(List.of("commit " + end), sent());
    }
  }

  private void expect(Handovers.Change change) {
    assertEquals(change, session.startHandover());
    session.finishHandover(change, null);
  }

  private static Handovers.Change change(boolean isAssign, long epoch) {
    return new Handovers.Change(isAssign, List.of(new Assignment("t", 0, epoch)));
  }
}
