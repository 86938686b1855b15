package io.kelda.client;

import io.kelda.v1.RedeliveryCause;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** The records that a member holds, and the order in which they may run. */
final class Backlog {
  /** A partition of a topic. */
  record Place(String topic, int partition) {}

  /**
   * Records that run one at a time: those of a partition, of a key in it, or the deliveries of one
   * offset.
   */
  record Lane(Place place, Object key) {}

  /** One record for a handler. */
  record Job(
      Place place,
      long leaseId,
      long epoch,
      RedeliveryCause cause,
      long arrivedAt,
      Lane lane,
      StoredRecord record) {
    long offset() {
      return record.offset();
    }

    int size() {
      return record.message().getSerializedSize();
    }
  }

  private final Queue<Job> ready = new ArrayDeque<>();

  /**
   * The jobs behind the one of each lane that is ready or runs. The broker keeps the order, too,
   * but it may deliver a record again while a handler that has lost it still runs.
   */
  private final Map<Lane, Queue<Job>> behind = new HashMap<>();

  private final Set<Run> runs = new LinkedHashSet<>();
  private int waiting;
  private long bytes;

  int waiting() {
    return waiting;
  }

  int running() {
    return runs.size();
  }

  /** Oldest first. */
  Set<Run> runs() {
    return runs;
  }

  /** The job that starts next; null if there is none. */
  Job next() {
    return ready.peek();
  }

  /** The jobs that wait for their lane. */
  Stream<Job> blocked() {
    return waiting == ready.size()
        ? Stream.empty()
        : behind.values().stream().flatMap(Queue::stream);
  }

  void requestStop(Predicate<Place> isMeant) {
    runs.stream()
        .filter(run -> isMeant.test(run.place()))
        .forEach(run -> run.context.requestStop());
  }

  /** Size of the records that wait or run. */
  long bytes() {
    return bytes;
  }

  void push(Job job) {
    waiting++;
    bytes += job.size();
    Queue<Job> queue = behind.get(job.lane());
    if (queue != null) {
      queue.add(job);
      return;
    }
    behind.put(job.lane(), new ArrayDeque<>(0));
    ready.add(job);
  }

  /** Up to so many jobs that may run, of one lane or each of another; null if there is none. */
  Run start(int count, boolean isOneLane, long now) {
    if (ready.isEmpty()) {
      return null;
    }
    var jobs = new ArrayList<>(List.of(ready.poll()));
    Queue<Job> more = isOneLane ? behind.get(jobs.get(0).lane()) : ready;
    while (jobs.size() < count && !more.isEmpty()) {
      jobs.add(more.poll());
    }
    waiting -= jobs.size();
    var run = new Run(jobs, now);
    runs.add(run);
    return run;
  }

  void finish(Run run) {
    runs.remove(run);
    Lane passed = null;
    for (Job job : run.jobs) {
      bytes -= job.size();
      if (!job.lane().equals(passed)) {
        passed = job.lane();
        pass(passed);
      }
    }
  }

  /** Drops waiting jobs, and returns them. */
  List<Job> remove(Predicate<Job> isDropped) {
    var dropped = new ArrayList<Job>();
    Predicate<Job> drop = job -> isDropped.test(job) && dropped.add(job);
    behind.values().forEach(queue -> queue.removeIf(drop));
    int blockedCount = dropped.size();
    ready.removeIf(drop);
    dropped.subList(blockedCount, dropped.size()).forEach(job -> pass(job.lane()));
    waiting -= dropped.size();
    bytes -= dropped.stream().mapToLong(Job::size).sum();
    return dropped;
  }

  /** Gives the turn to the next job of a lane. */
  private void pass(Lane lane) {
    Job next = behind.get(lane).poll();
    if (next == null) {
      behind.remove(lane);
    } else {
      ready.add(next);
    }
  }
}
