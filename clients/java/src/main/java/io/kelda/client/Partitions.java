package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.client.Backlog.Place;
import io.kelda.v1.AssignedPartition;
import io.kelda.v1.GroupGap;
import io.kelda.v1.GroupOffset;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** LOG mode: the partitions that a member owns, their commits, and giving them up. */
final class Partitions {
  /** A partition in one epoch. */
  private static final class Owned {
    final AssignedPartition assigned;

    /** Offset after the records that wait, or that handlers have had. */
    long received;

    /** Offset after the records that handlers have had. */
    long started;

    /** Offset after the records that are done or deleted. */
    long done;

    /** Offset after the records that transactions have committed. */
    long transacted;

    /** The highest commit that the broker has stored, or has refused for good. */
    long confirmed;

    /** The newest gap, from the {@code received} of its time on. */
    long gapFrom;

    long gapTo;

    /** Whether a job of this epoch runs. */
    boolean isRunning;

    /**
     * It was revoked, and no record has come since. Unlike {@code revoking}, this outlasts a
     * stream.
     */
    boolean isRevoked;

    Owned(AssignedPartition assigned) {
      this.assigned = assigned;
    }

    boolean isSettled() {
      return !isRunning && confirmed >= done;
    }
  }

  private final Backlog backlog;
  private final Handovers handovers;
  private Map<Place, Owned> owned = new HashMap<>();

  /** Their commit is still to be sent. */
  private final Set<Place> uncommitted = new LinkedHashSet<>();

  /** The broker could not check their commit. */
  private final Set<Place> unchecked = new HashSet<>();

  /** Their revoke is still to be answered. */
  private final Set<Place> revoking = new LinkedHashSet<>();

  Partitions(Backlog backlog, Handovers handovers) {
    this.backlog = backlog;
    this.handovers = handovers;
  }

  /** A new stream repeats the assignment, the revokes, and the records after the last commits. */
  void rewind() {
    backlog.remove(job -> owned.containsKey(job.place()));
    revoking.clear();
    owned.values().forEach(it -> it.received = it.started);
  }

  void assign(List<AssignedPartition> partitions) {
    Map<Place, Owned> lost = owned;
    owned = new HashMap<>();
    for (AssignedPartition assigned : partitions) {
      var place = new Place(assigned.getTopic(), assigned.getPartition());
      Owned old = lost.get(place);
      boolean isKept =
          old != null
              && old.assigned.getEpoch() == assigned.getEpoch()
              && old.assigned.getTopicId() == assigned.getTopicId();
      owned.put(place, isKept ? lost.remove(place) : new Owned(assigned));
    }
    backlog.remove(job -> lost.containsKey(job.place()));
    uncommitted.removeAll(lost.keySet());
    unchecked.removeAll(lost.keySet());
    revoking.removeAll(lost.keySet());
    backlog.requestStop(lost::containsKey);
    announce();
  }

  void revoke(List<AssignedPartition> partitions) {
    for (AssignedPartition revoked : partitions) {
      var place = new Place(revoked.getTopic(), revoked.getPartition());
      if (owns(place, revoked.getEpoch())) {
        revoking.add(place);
        owned.get(place).isRevoked = true;
      }
    }
    backlog.remove(job -> revoking.contains(job.place()));
    backlog.requestStop(revoking::contains);
    announce();
  }

  /** Whether the record is this member's, and no handler has had it in this epoch. */
  boolean admit(Job job) {
    if (!owns(job.place(), job.epoch()) || job.offset() < owned.get(job.place()).started) {
      return false;
    }
    Owned it = owned.get(job.place());
    it.received = job.offset() + 1;
    if (it.isRevoked) {
      it.isRevoked = false;
      announce();
    }
    return true;
  }

  /**
   * Commits past deleted records, or every later owner would be told of them again. That waits for
   * the records before them.
   */
  void skip(GroupGap gap) {
    var place = new Place(gap.getTopic(), gap.getPartition());
    Owned it = owned.get(place);
    if (it != null) {
      it.gapFrom = it.received;
      it.gapTo = gap.getToOffset();
      passGap(place, it);
    }
  }

  /** Notes that a transaction has committed the records of a run. */
  void transacted(Run run) {
    if (owns(run.place(), run.context.epoch())) {
      Owned it = owned.get(run.place());
      it.transacted = run.endOffset();
      passGap(run.place(), it);
    }
  }

  /** Takes the answer to a commit. {@link #repeatUnchecked} repeats one that was not checked. */
  void confirm(GroupOffset offset, boolean isChecked) {
    var place = new Place(offset.getTopic(), offset.getPartition());
    if (!owns(place, offset.getEpoch())) {
      return;
    }
    if (isChecked) {
      // Confirms keep their order, and a later commit replaces an earlier one.
      owned.get(place).confirmed = offset.getOffset();
      unchecked.remove(place);
    } else {
      unchecked.add(place);
    }
  }

  boolean hasUnchecked() {
    return !unchecked.isEmpty();
  }

  void repeatUnchecked() {
    uncommitted.addAll(unchecked);
    unchecked.clear();
  }

  void start(Run run) {
    Owned it = owned.get(run.place());
    if (it != null) {
      it.started = run.endOffset();
      it.isRunning = true;
    }
  }

  /** Returns whether its records are still this member's to do, so that they must come again. */
  boolean finish(Run run, boolean isDone) {
    Owned it = owned.get(run.place());
    if (it == null || !it.isRunning) {
      return false;
    }
    it.isRunning = false;
    if (isDone) {
      if (run.outputs == null) {
        commit(run.place(), it, run.endOffset());
      }
      return false;
    }
    it.started = run.offset();
    return !revoking.contains(run.place());
  }

  boolean hasCommits() {
    return !uncommitted.isEmpty();
  }

  /** The offsets for one message. */
  List<GroupOffset> takeCommits() {
    List<Place> places = uncommitted.stream().limit(Session.ENTRIES_MAX).toList();
    places.forEach(uncommitted::remove);
    return places.stream()
        .map(place ->
            GroupOffset.newBuilder()
                .setTopic(place.topic())
                .setPartition(place.partition())
                .setOffset(owned.get(place).done)
                .setEpoch(owned.get(place).assigned.getEpoch())
                .build())
        .toList();
  }

  /**
   * Gives up revoked partitions that have no running job, listener or transaction, and no commit
   * that may be repeated.
   */
  List<AssignedPartition> takeRevoked(Results results) {
    List<Place> places =
        revoking.stream()
            .filter(place -> owned.get(place).isSettled() && !handovers.holds(place))
            .filter(place -> !results.holds(place))
            .limit(Session.ENTRIES_MAX)
            .toList();
    places.forEach(revoking::remove);
    return places.stream()
        .map(place -> owned.get(place).assigned.toBuilder().clearOffset().clearMetadata().build())
        .toList();
  }

  private void announce() {
    handovers.own(owned.values().stream().filter(it -> !it.isRevoked).map(it -> it.assigned));
  }

  private boolean owns(Place place, long epoch) {
    Owned it = owned.get(place);
    return it != null && it.assigned.getEpoch() == epoch;
  }

  private void passGap(Place place, Owned it) {
    long reached = Math.max(it.done, it.transacted);
    if (reached >= it.gapFrom && reached < it.gapTo) {
      commit(place, it, reached);
    }
  }

  private void commit(Place place, Owned it, long offset) {
    long done = offset >= it.gapFrom && offset < it.gapTo ? it.gapTo : offset;
    if (done > it.done) {
      it.done = done;
      uncommitted.add(place);
    }
  }
}
