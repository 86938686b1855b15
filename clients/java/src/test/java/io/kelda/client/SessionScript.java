package io.kelda.client;

import static io.kelda.v1.GroupMode.GROUP_MODE_LOG;

import io.grpc.Status;
import io.kelda.v1.AssignedPartition;
import io.kelda.v1.GroupMode;
import io.kelda.v1.GroupOutcome;
import io.kelda.v1.GroupRecords;
import io.kelda.v1.OffsetRange;
import io.kelda.v1.Settlement;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.OptionalInt;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/** Plays the broker for a session. */
abstract class SessionScript {
  static final long LEASE_ID = 5;
  static final OptionalInt ADAPTIVE = OptionalInt.empty();

  Session session;
  long leaseId = LEASE_ID;
  int leaseLength = 900;

  SessionScript() {
    begin(3, 1, ADAPTIVE, 3_600_000);
  }

  final void begin(int concurrency, int batch, OptionalInt prefetch, long extensionLimit) {
    session =
        new Session(
            SubscribeHello.getDefaultInstance(),
            new Capacity(concurrency, batch, prefetch, extensionLimit));
  }

  /** Refuses a commit or a settlement, and asks for a pause of a second. */
  void refuse(long correlationId, Status.Code code, String reason) {
    var outcome =
        GroupOutcome.newBuilder()
            .addRefusedIndexes(0)
            .setError(Fixtures.delayed(Fixtures.status(code, reason), 1));
    take(event -> event.getConfirmBuilder().setCorrelationId(correlationId).setOutcome(outcome), 0);
  }

  void take(Consumer<SubscribeResponse.Builder> fill, long now) {
    var event = SubscribeResponse.newBuilder();
    fill.accept(event);
    session.take(event.build(), now);
  }

  void welcome(GroupMode mode, boolean isResumed) {
    take(
        event ->
            event
                .getWelcomeBuilder()
                .setMode(mode)
                .setResumed(isResumed)
                .setResumeToken("token")
                .getConfigBuilder()
                .setLeaseMs(leaseLength),
        0);
  }

  void own(boolean isResumed, long epoch) {
    welcome(GROUP_MODE_LOG, isResumed);
    take(event -> event.getAssignBuilder().addPartitions(partition(epoch)), 0);
  }

  static AssignedPartition partition(long epoch) {
    return AssignedPartition.newBuilder().setTopic("t").setEpoch(epoch).build();
  }

  void records(long epoch, long firstOffset, String... keys) {
    var records =
        GroupRecords.newBuilder()
            .setTopic("t")
            .setEpoch(epoch)
            .setLeaseId(leaseId)
            .setLeaseLeftMs(leaseLength);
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
  List<String> sent() {
    var sent = new ArrayList<String>();
    for (var message = session.message(); message != null; message = session.message()) {
      if (!message.hasCredit()) {
        sent.add(describe(message));
      }
    }
    return sent;
  }

  static String describe(SubscribeRequest message) {
    if (message.hasCommit()) {
      return "commit " + message.getCommit().getOffsets(0).getOffset();
    }
    if (message.hasRevokeDone()) {
      return "revoke done";
    }
    return message.getSettle().getSettlementsList().stream()
        .map(SessionScript::describe)
        .collect(Collectors.joining(", "));
  }

  static String describe(Settlement settlement) {
    OffsetRange range = settlement.getRanges(0);
    String action = settlement.getAction().name().replace("SETTLE_ACTION_", "");
    return action + " " + range.getStartOffset() + "-" + range.getEndOffset();
  }
}
