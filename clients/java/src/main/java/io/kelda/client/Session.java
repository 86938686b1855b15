package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.client.Backlog.Lane;
import io.kelda.client.Backlog.Place;
import io.kelda.v1.AssignedPartition;
import io.kelda.v1.ConsumedRecord;
import io.kelda.v1.Credit;
import io.kelda.v1.GroupMode;
import io.kelda.v1.GroupOffset;
import io.kelda.v1.GroupOutcome;
import io.kelda.v1.GroupRecords;
import io.kelda.v1.LogRecord;
import io.kelda.v1.RecordFormat;
import io.kelda.v1.Settlement;
import io.kelda.v1.SubscribeConfirm;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.SubscribeRequest;
import io.kelda.v1.SubscribeResponse;
import io.kelda.v1.SubscribeRevokeDone;
import io.kelda.v1.SubscribeWelcome;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;

/**
 * All that a member knows, across its streams: events and outcomes go in, jobs and messages come
 * out. Pure bookkeeping: time is an argument.
 *
 * <p>{@link Partitions} decides about the records in LOG mode, {@link Leases} in a queue; the other
 * of the two stays empty.
 */
final class Session {
  /** Most partitions or settlements in a message. */
  static final int ENTRIES_MAX = 1_000;

  /** Most commits and settles on their way. Further outcomes gather, and go in one message. */
  private static final int UNCONFIRMED_MAX = 4;

  private final SubscribeHello.Builder hello;
  private final Capacity capacity;
  private final Backlog backlog = new Backlog();
  private final Handovers handovers = new Handovers(backlog);
  private final Results results = new Results();
  private final Prefetch prefetch;
  private Partitions partitions = new Partitions(backlog, handovers);
  private Leases leases;
  private Credits credits;
  private long leaseLength;

  /** Commits and settles, oldest first. The first {@code sentCount} are on this stream. */
  private final List<SubscribeRequest> unconfirmed = new ArrayList<>();

  /** Queues: since when it waits for the next confirm. */
  private long confirmOwedAt;

  /** Whether the message for that confirm was sent then. */
  private boolean isRoundTrip;

  private final Backoff backoff = new Backoff();

  /** When the commits that the broker could not check are sent again. */
  private long repeatAt = Clock.NEVER;

  private int sentCount;
  private long correlationId;
  private boolean isStopping;
  private boolean needsReplay;
  private Throwable failure;

  /** After a failure, a later commit would pass records whose outputs are not stored. */
  private boolean dropsResults;

  Session(SubscribeHello hello, Capacity capacity) {
    // Credit counts the compressed bytes of batches, and so would not bound the memory.
    this.hello = hello.toBuilder().setFormat(RecordFormat.RECORD_FORMAT_RECORDS);
    this.capacity = capacity;
    this.prefetch = new Prefetch(capacity, backlog);
    this.leases = new Leases(backlog, capacity.extensionLimit());
  }

  /** The first message of the next stream. */
  SubscribeRequest hello() {
    return SubscribeRequest.newBuilder().setHello(hello).build();
  }

  /** Names no topics in later hellos. Returns false if that changes nothing. */
  boolean forgetTopics() {
    boolean hadTopics = hello.hasTopics();
    hello.clearTopics();
    return hadTopics;
  }

  void take(SubscribeResponse event, long now) {
    switch (event.getEventCase()) {
      case WELCOME -> welcome(event.getWelcome());
      case RECORDS -> records(event.getRecords(), now);
      case ASSIGN -> {
        // A resume drops the waiting records of owned partitions. A queue does not send them again.
        if (isLog()) {
          partitions.assign(event.getAssign().getPartitionsList());
        }
      }
      case REVOKE -> partitions.revoke(event.getRevoke().getPartitionsList());
      case CONFIRM -> confirm(event.getConfirm(), now);
      case GAP -> partitions.skip(event.getGap());
      default -> {} // No bookkeeping follows from the others.
    }
  }

  /**
   * Extends leases, releases records that will not start, and repeats commits. It must precede
   * {@link #start}. Returns the handlers that have just passed the extension limit.
   */
  List<Run> tick(long now) {
    if (now >= repeatAt) {
      repeatAt = Clock.NEVER;
      partitions.repeatUnchecked();
    }
    if (isLog()) {
      return List.of();
    }
    if (isLeaving()) {
      // To leave releases all, and a release before that would only bring the records back.
      leases.abandon();
    }
    List<Run> overdue = leases.watch(now);
    leases.release(isStopping, now);
    leases.release(prefetch.shed(now));
    if (unconfirmed.isEmpty()) {
      confirmOwedAt = now;
      isRoundTrip = true;
    }
    leases.extend(leaseLength, now);
    return overdue;
  }

  /** When {@link #tick} has something to do. */
  long wakeAt() {
    return isLog() ? repeatAt : Math.min(leases.wakeAt(), prefetch.wakeAt());
  }

  /** The call of a listener that is due; null if there is none. It must precede {@link #start}. */
  Handovers.Change startHandover() {
    if (isLeaving()) {
      handovers.own(Stream.empty());
    }
    return handovers.start();
  }

  void finishHandover(Handovers.Change change, Throwable error) {
    handovers.finish(change);
    if (error != null) {
      fail(error);
    }
  }

  /** The next call of a handler that may begin now; null if there is none. */
  Run start(long now) {
    if (isStopping
        || needsReplay
        || results.isFull()
        || handovers.isRunning()
        || backlog.running() >= capacity.concurrency()) {
      return null;
    }
    Run run = backlog.start(capacity.batchRecords(), isLog(), now);
    if (run != null) {
      partitions.start(run);
    }
    return run;
  }

  /** A handler has returned, or has thrown {@code error}. */
  void finish(Run run, Throwable error) {
    backlog.finish(run);
    boolean hasOutputs = error == null && run.outputs != null;
    if (isLog()) {
      needsReplay |= partitions.finish(run, error == null);
      if (error != null && !run.hasYielded) {
        fail(error);
      }
    } else {
      prefetch.measure(run, error == null);
      if (!hasOutputs) {
        leases.finish(run, error);
      }
    }
    if (hasOutputs) {
      results.push(run);
    }
    if (dropsResults) {
      abandonResults();
    }
  }

  Results results() {
    return results;
  }

  /** The input of so many of the oldest results is settled. */
  void transacted(int count) {
    for (int index = 0; index < count; index++) {
      Run run = results.pop();
      partitions.transacted(run);
      run.jobs.forEach(leases::forget);
    }
  }

  /** Drops the oldest result, at no cost of an attempt. */
  void releaseResult() {
    leases.release(results.pop().jobs);
  }

  /** Queues: drops the oldest result as a failed attempt. */
  void nackResult(KeldaException error) {
    leases.finish(results.pop(), error);
  }

  /** Drops all outputs, also those that are still to come. */
  void abandonResults() {
    dropsResults = true;
    while (!results.isEmpty()) {
      releaseResult();
    }
  }

  /** A handler has given up records of a partition that stays. Only a new stream repeats them. */
  boolean needsReplay() {
    return needsReplay && !isStopping;
  }

  /** Gives all running handlers the signal to stop. */
  void requestStop() {
    backlog.requestStop(place -> true);
  }

  /** The next message for the stream; null if there is none. */
  SubscribeRequest message() {
    if (sentCount == unconfirmed.size() && hasOutcomes()) {
      if (unconfirmed.size() >= UNCONFIRMED_MAX) {
        // Credit passes commits, which replace each other, but not settlements, which would pile
        // up.
        return isLog() ? credit() : null;
      }
      if (gathersAcks()) {
        return null;
      }
      unconfirmed.add(seal());
    }
    if (sentCount < unconfirmed.size()) {
      return unconfirmed.get(sentCount++);
    }
    List<AssignedPartition> revoked = partitions.takeRevoked(results);
    if (revoked.isEmpty()) {
      return credit();
    }
    return SubscribeRequest.newBuilder()
        .setRevokeDone(SubscribeRevokeDone.newBuilder().addAllPartitions(revoked))
        .build();
  }

  /** Starts no more jobs. */
  void stop() {
    isStopping = true;
    requestStop();
  }

  /** Stops with an error. The first one counts. */
  void fail(Throwable error) {
    stop();
    failure = failure == null ? error : failure;
  }

  boolean isStopping() {
    return isStopping;
  }

  /** Whether it has stopped, and no handler, listener or transaction runs. */
  boolean isLeaving() {
    return isStopping && backlog.running() == 0 && results.isEmpty() && !handovers.isRunning();
  }

  /** Whether it is leaving, and the broker has confirmed the outcomes of all jobs. */
  boolean isFinished() {
    return isLeaving() && !hasOutcomes() && unconfirmed.isEmpty() && !partitions.hasUnchecked();
  }

  /** The error that has stopped it, or null. */
  Throwable failure() {
    return failure;
  }

  boolean isLog() {
    return hello.getMode() == GroupMode.GROUP_MODE_LOG;
  }

  private boolean hasOutcomes() {
    return partitions.hasCommits() || leases.hasSettlements();
  }

  /**
   * Acks wait for the next confirm or credit while more will follow. Otherwise quick handlers would
   * use up the unconfirmed messages with one record each, and the credit would wait behind them.
   */
  private boolean gathersAcks() {
    return hello.getMode() == GroupMode.GROUP_MODE_QUEUE
        && !unconfirmed.isEmpty()
        && backlog.waiting() > 0
        && leases.hasOnlyAcks()
        && dueCredit() == null;
  }

  private Credit dueCredit() {
    return isStopping
        ? null
        : credits.due(backlog, isLog() ? prefetch.ofLog() : prefetch.ofQueue());
  }

  private SubscribeRequest credit() {
    Credit credit = dueCredit();
    if (credit == null) {
      return null;
    }
    credits.grant(credit);
    return SubscribeRequest.newBuilder().setCredit(credit).build();
  }

  private SubscribeRequest seal() {
    var message = SubscribeRequest.newBuilder();
    correlationId++;
    if (isLog()) {
      message
          .getCommitBuilder()
          .setCorrelationId(correlationId)
          .addAllOffsets(partitions.takeCommits());
    } else {
      message
          .getSettleBuilder()
          .setCorrelationId(correlationId)
          .addAllSettlements(leases.takeSettlements());
    }
    return message.build();
  }

  private void welcome(SubscribeWelcome welcome) {
    if (!welcome.getResumed()) {
      requestStop();
      handovers.own(Stream.empty());
      backlog.remove(job -> true);
      partitions = new Partitions(backlog, handovers);
      leases = new Leases(backlog, capacity.extensionLimit());
      unconfirmed.clear();
      hello.clearLastLeaseId();
    }
    // The topics stay: without them, a new session would get those of other members, too.
    hello.setMode(welcome.getMode()).setResumeToken(welcome.getResumeToken());
    needsReplay = false;
    partitions.rewind();
    leaseLength = welcome.getConfig().getLeaseMs();
    credits = new Credits(capacity);
    sentCount = 0;
  }

  private void records(GroupRecords message, long now) {
    credits.spend(message.getCredit());
    hello.setLastLeaseId(Math.max(hello.getLastLeaseId(), message.getLeaseId()));
    var place = new Place(message.getTopic(), message.getPartition());
    for (ConsumedRecord consumed : message.getRecordsList()) {
      LogRecord content = consumed.getRecord();
      int attempt = Math.max(1, consumed.getDeliveryCount());
      Instant time = Instant.ofEpochMilli(content.getTimestampMs());
      var record =
          new StoredRecord(
              place.topic(), place.partition(), consumed.getOffset(), attempt, time, content);
      var job =
          new Job(
              place,
              message.getLeaseId(),
              message.getEpoch(),
              consumed.getLastCause(),
              now,
              lane(place, consumed),
              record);
      if (isLog() ? partitions.admit(job) : leases.admit(job, message.getLeaseLeftMs(), now)) {
        backlog.push(job);
      }
    }
  }

  private Lane lane(Place place, ConsumedRecord consumed) {
    if (isLog()) {
      return new Lane(place, null);
    }
    LogRecord record = consumed.getRecord();
    boolean isOrdered = hello.getMode() == GroupMode.GROUP_MODE_QUEUE_BY_KEY && record.hasKey();
    return new Lane(place, isOrdered ? record.getKey() : consumed.getOffset());
  }

  private void confirm(SubscribeConfirm confirm, long now) {
    // The ids of the unconfirmed messages are consecutive.
    if (sentCount == 0 || confirm.getCorrelationId() != correlationId - unconfirmed.size() + 1) {
      throw KeldaException.protocol("a confirm is out of order");
    }
    SubscribeRequest message = unconfirmed.remove(0);
    prefetch.confirm(now - confirmOwedAt, isRoundTrip);
    confirmOwedAt = now;
    isRoundTrip = false;
    sentCount--;
    GroupOutcome outcome = confirm.getOutcome();
    Set<Integer> refused = new HashSet<>(outcome.getRefusedIndexesList());
    List<Settlement> settlements = message.getSettle().getSettlementsList();
    for (int index = 0; index < settlements.size(); index++) {
      leases.confirm(settlements.get(index), refused.contains(index), now);
    }
    if (message.hasCommit()) {
      confirmCommit(message.getCommit().getOffsetsList(), outcome, now);
    }
  }

  private void confirmCommit(List<GroupOffset> offsets, GroupOutcome outcome, long now) {
    Set<Integer> unchecked = new HashSet<>(outcome.getRefusedIndexesList());
    if (!unchecked.isEmpty()) {
      KeldaException error = KeldaException.of(outcome.getError());
      // The error is that of the first refusal. The repeat tells that of the next.
      if (!error.isRetryable()) {
        unchecked.remove(outcome.getRefusedIndexes(0));
      }
      if (repeatAt == Clock.NEVER) {
        repeatAt = now + backoff.next(error);
      }
    } else if (repeatAt == Clock.NEVER) {
      backoff.reset();
    }
    for (int index = 0; index < offsets.size(); index++) {
      partitions.confirm(offsets.get(index), !unchecked.contains(index));
    }
  }
}
