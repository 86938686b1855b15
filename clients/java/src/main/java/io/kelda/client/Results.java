package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.client.Backlog.Place;
import io.kelda.v1.GroupMode;
import io.kelda.v1.OffsetRange;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.TransactAck;
import io.kelda.v1.TransactRequest;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Queue;
import java.util.SortedSet;
import java.util.TreeSet;

/** Finished runs whose outputs wait for a transaction, in the order in which they have ended. */
final class Results {
  /**
   * A transaction takes no further run beyond these. No handler starts while twice as much waits.
   */
  static final int RECORDS = 1_000;

  private static final long BYTES = 4 << 20;

  private record Source(Place place, long epoch, long leaseId) {}

  private final Queue<Run> waiting = new ArrayDeque<>();
  private int records;
  private long bytes;

  boolean isEmpty() {
    return waiting.isEmpty();
  }

  boolean isFull() {
    return records >= 2 * RECORDS || bytes >= 2 * BYTES;
  }

  boolean holds(Place place) {
    return waiting.stream().anyMatch(run -> run.place().equals(place));
  }

  void push(Run run) {
    waiting.add(run);
    records += run.jobs.size();
    bytes += size(run);
  }

  Run pop() {
    Run run = waiting.remove();
    records -= run.jobs.size();
    bytes -= size(run);
    return run;
  }

  /** The runs of the next transaction. They stay here. */
  List<Run> oldest(int runsMax) {
    var runs = new ArrayList<Run>();
    int count = 0;
    long size = 0;
    for (Run run : waiting) {
      count += run.jobs.size();
      size += size(run);
      if (!runs.isEmpty() && (runs.size() == runsMax || count > RECORDS || size > BYTES)) {
        break;
      }
      runs.add(run);
    }
    return runs;
  }

  static TransactRequest request(
      SubscribeHello hello, List<Run> runs, List<Outputs.Encoded> outputs) {
    var request = TransactRequest.newBuilder();
    Outputs.addTo(request, outputs);
    var inputs = new LinkedHashMap<Source, SortedSet<Long>>();
    for (Run run : runs) {
      for (Job job : run.jobs) {
        var source = new Source(job.place(), job.epoch(), job.leaseId());
        inputs.computeIfAbsent(source, it -> new TreeSet<>()).add(job.offset());
      }
    }
    inputs.forEach((source, offsets) -> addInput(request, hello, source, offsets));
    return request.build();
  }

  private static void addInput(
      TransactRequest.Builder request,
      SubscribeHello hello,
      Source source,
      SortedSet<Long> offsets) {
    if (hello.getMode() == GroupMode.GROUP_MODE_LOG) {
      request
          .addCommitsBuilder()
          .setGroup(hello.getGroup())
          .setResumeToken(hello.getResumeToken())
          .setTopic(source.place().topic())
          .setPartition(source.place().partition())
          .setEpoch(source.epoch())
          .setFromOffset(offsets.first())
          .setOffset(offsets.last() + 1);
      return;
    }
    TransactAck.Builder ack = request.addAcksBuilder().setLeaseId(source.leaseId());
    ack.setGroup(hello.getGroup()).setResumeToken(hello.getResumeToken());
    ack.setTopic(source.place().topic()).setPartition(source.place().partition());
    OffsetRange.Builder last = null;
    for (long offset : offsets) {
      if (last == null || last.getEndOffset() != offset) {
        last = ack.addRangesBuilder().setStartOffset(offset);
      }
      last.setEndOffset(offset + 1);
    }
  }

  /** The records of a run stay in memory, so they count too. */
  private static long size(Run run) {
    return run.outputs.stream().mapToLong(Outputs.Encoded::size).sum()
        + run.jobs.stream().mapToLong(Job::size).sum();
  }
}
