package io.kelda.client;

import io.kelda.client.Backlog.Job;
import io.kelda.client.Backlog.Place;
import java.util.List;

/**
 * One call of a handler. Its thread sets {@code nanos} and {@code hasYielded} before the outcome.
 */
final class Run {
  final List<Job> jobs;
  final long startedAt;
  final HandlerContext context;

  /** It has passed the extension limit. */
  boolean isOverdue;

  /** It has failed because it had to stop, and so says nothing about its records. */
  boolean hasYielded;

  long nanos;

  /** Null until a transformer has returned. */
  List<Outputs.Encoded> outputs;

  Run(List<Job> jobs, long now) {
    this.jobs = jobs;
    this.startedAt = now;
    this.context = new HandlerContext(jobs);
  }

  /** That of the first job; in LOG mode, of all. */
  Place place() {
    return jobs.get(0).place();
  }

  long offset() {
    return jobs.get(0).offset();
  }

  long endOffset() {
    return jobs.get(jobs.size() - 1).offset() + 1;
  }

  @Override
  public String toString() {
    return jobs.get(0).record() + (jobs.size() == 1 ? "" : " and " + (jobs.size() - 1) + " more");
  }
}
