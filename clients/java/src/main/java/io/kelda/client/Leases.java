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
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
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

  /** Acks of later handlers join a settlement only while it is far smaller than a message. */
  private static final int JOINED_RANGES_MAX = 64;

  private static final class Lease {
    final Place place;

    /** Records that wait or run, at least one. */
    final Set<Long> offsets = new HashSet<>();

    /** Those of them that are extended. */
    final Set<Long> extended = new TreeSet<>();

    /** From then on, another member may have the records. */
    long endsAt;

    /** NEVER while an extension is on its way, or if there is nothing to extend. */
    long extendAt;

    long askedAt;

    Lease(Place place, long left, long now) {
      this.place = place;
      this.endsAt = now + left;
      this.extendAt = now + left / EXTENSIONS_PER_LEASE;
    }
  }

  private final Backlog backlog;
  private final long extensionLimit;
  private final Map<Long, Lease> held = new HashMap<>();

  /** Each has a range: none would mean the whole lease. */
  private final Deque<Settlement.Builder> settlements = new ArrayDeque<>();

  Leases(Backlog backlog, long extensionLimit) {
    this.backlog = backlog;
    this.extensionLimit = extensionLimit;
  }

  /** Notes the lease of a record, and returns whether it did not hold the record already. */
  boolean admit(Job job, long left, long now) {
    Lease lease = held.computeIfAbsent(job.leaseId(), id -> new Lease(job.place(), left, now));
    boolean isNew = lease.offsets.add(job.offset());
    if (isNew && extensionLimit > 0) {
      lease.extended.add(job.offset());
    }
    return isNew;
  }

  /** Releases the waiting records whose lease may have ended, or all. */
  void release(boolean all, long now) {
    if (held.values().stream().anyMatch(lease -> all || lease.endsAt <= now)) {
      release(backlog.remove(it -> all || held.get(it.leaseId()).endsAt <= now));
    }
  }

  void release(List<Job> jobs) {
    settle(jobs, verdict(SettleAction.SETTLE_ACTION_RELEASE, ""));
  }

  /** Tells the handlers to stop whose time is up. Returns those that have just become overdue. */
  List<Run> watch(long now) {
    var overdue = new ArrayList<Run>();
    for (Run run : backlog.runs()) {
      if (overdueAt(run) <= now) {
        run.isOverdue = true;
        overdue.add(run);
        run.jobs.stream()
            .filter(job -> held.containsKey(job.leaseId()))
            .forEach(job -> held.get(job.leaseId()).extended.remove(job.offset()));
      }
      if (run.isOverdue || endsAt(run) <= now) {
        run.context.requestStop();
      }
    }
    return overdue;
  }

  /** Forgets the leases and their records, of which none may run. */
  void abandon() {
    backlog.remove(job -> held.containsKey(job.leaseId()));
    held.clear();
  }

  /** Asks for the extensions that are due. */
  void extend(long length, long now) {
    held.forEach((id, lease) -> {
      if (lease.extendAt <= now) {
        lease.extendAt = Clock.NEVER;
        lease.askedAt = now;
        if (lease.extended.isEmpty()) {
          return;
        }
        var extend =
            address(verdict(SettleAction.SETTLE_ACTION_EXTEND, ""), lease.place, id)
                .setDurationMs(length);
        lease.extended.forEach(offset -> addOffset(extend, offset));
        settlements.add(extend);
      }
    });
  }

  long wakeAt() {
    long at = held.values().stream().mapToLong(lease -> lease.extendAt).min().orElse(Clock.NEVER);
    for (Run run : backlog.runs()) {
      at = Math.min(at, overdueAt(run));
      at = run.context.isStopRequested() ? at : Math.min(at, endsAt(run));
    }
    return at;
  }

  /** Settles the records of a handler that has returned, or has thrown {@code error}. */
  void finish(Run run, Throwable error) {
    if (error == null) {
      settle(run.jobs, verdict(SettleAction.SETTLE_ACTION_ACK, ""));
    } else if (error instanceof RejectException) {
      settle(
          run.jobs,
          verdict(SettleAction.SETTLE_ACTION_REJECT, Objects.toString(error.getMessage(), "")));
    } else if (error instanceof NackException asked) {
      settle(run.jobs, nack(run, error).setDurationMs(asked.delay().toMillis()));
    } else if (run.hasYielded && !run.isOverdue) {
      release(run.jobs);
    } else {
      settle(run.jobs, nack(run, error));
    }
  }

  /** Extends a record no more. Returns false if its lease has gone with a lost session. */
  boolean forget(Job job) {
    Lease lease = held.get(job.leaseId());
    if (lease == null || !lease.offsets.remove(job.offset())) {
      return false;
    }
    lease.extended.remove(job.offset());
    if (lease.offsets.isEmpty()) {
      held.remove(job.leaseId());
    }
    return true;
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

  boolean hasOnlyAcks() {
    return settlements.stream().allMatch(Leases::isAck);
  }

  /** The settlements for one message. */
  List<Settlement> takeSettlements() {
    var taken = new ArrayList<Settlement>();
    int bytes = 0;
    while (hasSettlements() && taken.size() < Session.ENTRIES_MAX && bytes < MESSAGE_BYTES_MAX) {
      Settlement settlement = settlements.poll().build();
      bytes += settlement.getSerializedSize();
      taken.add(settlement);
    }
    return taken;
  }

  private long overdueAt(Run run) {
    if (run.isOverdue) {
      return Clock.NEVER;
    }
    return extensionLimit == 0 ? endsAt(run) : run.startedAt + extensionLimit;
  }

  private long endsAt(Run run) {
    long at = Clock.NEVER;
    for (Job job : run.jobs) {
      Lease lease = held.get(job.leaseId());
      at = Math.min(at, lease == null ? 0 : lease.endsAt);
    }
    return at;
  }

  /** One settlement for each lease. */
  private void settle(List<Job> jobs, Settlement.Builder verdict) {
    var byLease = new LinkedHashMap<Long, Settlement.Builder>();
    Settlement.Builder last = settlements.peekLast();
    if (last != null
        && isAck(last)
        && isAck(verdict)
        && last.getRangesCount() < JOINED_RANGES_MAX) {
      byLease.put(last.getLeaseId(), settlements.pollLast());
    }
    for (Job job : jobs) {
      if (!forget(job)) {
        continue;
      }
      addOffset(
          byLease.computeIfAbsent(job.leaseId(), id -> address(verdict.clone(), job.place(), id)),
          job.offset());
    }
    settlements.addAll(byLease.values());
  }

  private static boolean isAck(Settlement.Builder settlement) {
    return settlement.getAction() == SettleAction.SETTLE_ACTION_ACK;
  }

  private static Settlement.Builder nack(Run run, Throwable error) {
    return verdict(SettleAction.SETTLE_ACTION_NACK, error.toString())
        .setBatchFailed(run.jobs.size() > 1);
  }

  private static Settlement.Builder verdict(SettleAction action, String detail) {
    return Settlement.newBuilder()
        .setAction(action)
        .setDetail(detail.substring(0, Math.min(detail.length(), DETAIL_CHARS_MAX)));
  }

  private static Settlement.Builder address(Settlement.Builder verdict, Place place, long leaseId) {
    return verdict.setTopic(place.topic()).setPartition(place.partition()).setLeaseId(leaseId);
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
