package io.kelda.client;

import io.kelda.v1.DeleteScheduleRequest;
import io.kelda.v1.JobServiceGrpc;
import io.kelda.v1.ListSchedulesRequest;
import io.kelda.v1.PauseScheduleRequest;
import io.kelda.v1.PutScheduleRequest;
import io.kelda.v1.PutScheduleResponse;
import io.kelda.v1.Schedule;
import java.util.ArrayList;
import java.util.List;

/** Manages schedules, each of which appends a job to its topic at every tick. */
public final class Schedules {
  private final Admin admin;

  Schedules(Admin admin) {
    this.admin = admin;
  }

  /**
   * Creates or replaces a schedule. Its ticks have the rights of this caller.
   *
   * @param request its topic, name and configuration
   * @return the schedule, and whether it is new
   */
  public PutScheduleResponse put(PutScheduleRequest request) {
    return Transaction.call(admin, JobServiceGrpc.getPutScheduleMethod(), request, true);
  }

  /**
   * {@return the schedules of all pages}
   *
   * @param topic empty for all topics
   */
  public List<Schedule> list(String topic) {
    var all = new ArrayList<Schedule>();
    var request = ListSchedulesRequest.newBuilder().setTopic(topic);
    do {
      var page =
          Transaction.call(admin, JobServiceGrpc.getListSchedulesMethod(), request.build(), true);
      all.addAll(page.getSchedulesList());
      request.setPageToken(page.getNextPageToken());
    } while (!request.getPageToken().isEmpty());
    return all;
  }

  /**
   * Pauses or resumes a schedule.
   *
   * @param request its topic and name
   * @return the schedule
   */
  public Schedule pause(PauseScheduleRequest request) {
    return Transaction.call(admin, JobServiceGrpc.getPauseScheduleMethod(), request, true)
        .getSchedule();
  }

  /**
   * Deletes a schedule, but not its jobs.
   *
   * @param topic its topic
   * @param name its name
   */
  public void delete(String topic, String name) {
    var request = DeleteScheduleRequest.newBuilder().setTopic(topic).setName(name).build();
    Transaction.call(admin, JobServiceGrpc.getDeleteScheduleMethod(), request, false);
  }
}
