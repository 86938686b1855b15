package io.kelda.client;

import com.google.protobuf.ByteString;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.function.Predicate;

/** The records that a member holds, and the order in which they may run. */
final class Backlog {
  /** A partition of a topic. */
  record Place(String topic, int partition) {}

  /** Records that run one at a time: those of a partition, or of a key in it. */
  record Lane(Place place, ByteString key) {}

  /** One record for a handler. Without a lane, it has no order. */
  record Job(Place place, long leaseId, Lane lane, StoredRecord record) {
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

  private int waiting;
  private int running;
  private long bytes;

  int waiting() {
    return waiting;
  }

  int running() {
    return running;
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
    if (job.lane() != null) {
      behind.put(job.lane(), new ArrayDeque<>());
    }
    ready.add(job);
  }

  /** The next job that may run; null if there is none. */
  Job start() {
    Job job = ready.poll();
    if (job != null) {
      waiting--;
      running++;
    }
    return job;
  }

  void finish(Job job) {
    running--;
    bytes -= job.size();
    pass(job.lane());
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
    Job next = lane == null ? null : behind.get(lane).poll();
    if (next == null) {
      behind.remove(lane);
    } else {
      ready.add(next);
    }
  }
}
