package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.client.Backlog.Place;
import io.kelda.v1.OffsetRange;
import io.kelda.v1.SettleAction;
import io.kelda.v1.Settlement;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** Queues: the leases that a member holds, keeping them alive, and settlements to be sent. */
final class Leases {
  /**
   * A lease is extended after a third of its time; the rest is for a slow broker or a new stream.
   */
  private static final int EXTENSIONS_PER_LEASE = 3;

  /** The broker keeps 256 bytes of a detail. */
  private static final int DETAIL_CHARS_MAX = 256;

  /** Keeps a message far below the broker's 1 MiB and 20,000 items. */
  private static final int MESSAGE_BYTES_MAX = 32 << 10;

  private static final class Lease {
    final Place place;

    /** Records that wait or run, at least one. */
    final Set<Long> offsets = new TreeSet<>();

    /** From then on, another member may have the records. */
    long endsAt;

    /** NEVER while an extension is on its way. */
    long extendAt;

    long askedAt;

    Lease(Place place, long left, long now) {
      this.place = place;
      this.endsAt = now + left;
      this.extendAt = now + left / EXTENSIONS_PER_LEASE;
    }
  }

  private final Backlog backlog;
  private final Map<Long, Lease> held = new HashMap<>();

  /** Each has a range: none would mean the whole lease. */
  private final Deque<Settlement> settlements = new ArrayDeque<>();

  Leases(Backlog backlog) {
    this.backlog = backlog;
  }

  /** Notes the lease of a record, and returns whether it did not hold the record already. */
  boolean admit(Job job, long left, long now) {
    return held.computeIfAbsent(job.leaseId(), id -> new Lease(job.place(), left, now))
        .offsets
        .add(job.offset());
  }

  /** Releases the waiting records whose lease may have ended, or all. */
  void release(boolean all, long now) {
    if (backlog.waiting() == 0 || held.isEmpty()) {
      return;
    }
    for (Job job : backlog.remove(it -> all || held.get(it.leaseId()).endsAt <= now)) {
      settle(job, SettleAction.SETTLE_ACTION_RELEASE, "");
    }
  }

  /** Forgets the leases and their records, of which none may run. */
  void abandon() {
    backlog.remove(job -> held.containsKey(job.leaseId()));
    held.clear();
  }

  /** Asks for the extensions that are due. */
  void extend(long length, long now) {
    held.forEach(
        (id, lease) -> {
          if (lease.extendAt <= now) {
            lease.extendAt = Clock.NEVER;
            lease.askedAt = now;
            var extend =
                settlement(lease.place, id, SettleAction.SETTLE_ACTION_EXTEND)
                    .setDurationMs(length);
            lease.offsets.forEach(offset -> addOffset(extend, offset));
            settlements.add(extend.build());
          }
        });
  }

  long wakeAt() {
    return held.values().stream().mapToLong(lease -> lease.extendAt).min().orElse(Clock.NEVER);
  }

  void settle(Job job, SettleAction action, String detail) {
    Lease lease = held.get(job.leaseId());
    // It is gone if the session was lost.
    if (lease == null || !lease.offsets.remove(job.offset())) {
      return;
    }
    if (lease.offsets.isEmpty()) {
      held.remove(job.leaseId());
    }
    var settlement = settlement(job.place(), job.leaseId(), action);
    settlement.setDetail(detail.substring(0, Math.min(detail.length(), DETAIL_CHARS_MAX)));
    settlements.add(addOffset(settlement, job.offset()).build());
  }

  /** Takes the broker's answer to a settlement. */
  void confirm(Settlement settlement, boolean isRefused, long now) {
    Lease lease = held.get(settlement.getLeaseId());
    boolean isAwaited = lease != null && lease.extendAt == Clock.NEVER;
    if (!isAwaited || settlement.getAction() != SettleAction.SETTLE_ACTION_EXTEND) {
      return;
    }
    // Also after a refusal, which may concern only some of the records.
    lease.extendAt = lease.askedAt + settlement.getDurationMs() / EXTENSIONS_PER_LEASE;
    // A late answer proves nothing: the broker does not refuse records that another has settled.
    boolean isSure = !isRefused && now < lease.endsAt;
    lease.endsAt = isSure ? lease.askedAt + settlement.getDurationMs() : now;
  }

  boolean hasSettlements() {
    return !settlements.isEmpty();
  }

  /** The settlements for one message. */
  List<Settlement> takeSettlements() {
    var taken = new ArrayList<Settlement>();
    int bytes = 0;
    while (hasSettlements() && taken.size() < Session.ENTRIES_MAX && bytes < MESSAGE_BYTES_MAX) {
      bytes += settlements.peek().getSerializedSize();
      taken.add(settlements.poll());
    }
    return taken;
  }

  private static Settlement.Builder settlement(Place place, long leaseId, SettleAction action) {
    return Settlement.newBuilder()
        .setTopic(place.topic())
        .setPartition(place.partition())
        .setLeaseId(leaseId)
        .setAction(action);
  }

  private static Settlement.Builder addOffset(Settlement.Builder settlement, long offset) {
    int last = settlement.getRangesCount() - 1;
    if (last >= 0 && settlement.getRanges(last).getEndOffset() == offset) {
      return settlement.setRanges(
          last, settlement.getRanges(last).toBuilder().setEndOffset(offset + 1));
    }
    return settlement.addRanges(
        OffsetRange.newBuilder().setStartOffset(offset).setEndOffset(offset + 1));
  }
}
