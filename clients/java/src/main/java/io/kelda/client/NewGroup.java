package io.kelda.client;

import io.kelda.v1.Boundary;
import io.kelda.v1.CreateGroupRequest;
import io.kelda.v1.CreateGroupResponse;
import io.kelda.v1.QueueConfig;
import io.kelda.v1.TopicPriority;
import java.time.Duration;
import java.util.List;

/**
 * Builds a consumer group. The filter and the settings of a queue that it gets are declared, so no
 * member changes them. {@link Admin#createGroup} takes all other fields.
 */
public final class NewGroup {
  private final Admin admin;
  private final CreateGroupRequest.Builder request = CreateGroupRequest.newBuilder();

  NewGroup(Admin admin, String group, List<String> topics) {
    this.admin = admin;
    request.setGroup(group).getTopicsBuilder().addAllNames(topics);
  }

  /**
   * Sets the mode.
   *
   * @param mode by default LOG, or any if the consumer group exists
   * @return this builder
   */
  public NewGroup mode(Member.Mode mode) {
    request.setMode(mode.wire);
    return this;
  }

  /**
   * Starts after the newest records, instead of at the earliest.
   *
   * @return this builder
   */
  public NewGroup fromLatest() {
    request.getStartBuilder().setBoundary(Boundary.BOUNDARY_LATEST);
    return this;
  }

  /**
   * Declares the filter.
   *
   * @param expression in CEL, such as {@code value.total > 100}; empty declares that it has none
   * @return this builder
   */
  public NewGroup filter(String expression) {
    request.setFilter(expression);
    return this;
  }

  /**
   * Queues: declares the length of a lease.
   *
   * @param lease as in {@link Member.Builder#lease}
   * @return this builder
   */
  public NewGroup lease(Duration lease) {
    request.getConfigBuilder().setLeaseMs(Clock.intMillis(lease));
    return this;
  }

  /**
   * Queues: declares after how many failed deliveries a record becomes a dead letter.
   *
   * @param attempts as in {@link Member.Builder#attemptsMax}
   * @return this builder
   */
  public NewGroup attemptsMax(int attempts) {
    request.getConfigBuilder().setAttemptsMax(attempts);
    return this;
  }

  /**
   * Queues: declares the delay after the first failed delivery.
   *
   * @param delay as in {@link Member.Builder#retryDelay}
   * @return this builder
   */
  public NewGroup retryDelay(Duration delay) {
    request.getConfigBuilder().setRetryDelayMs(Clock.intMillis(delay));
    return this;
  }

  /**
   * Queues: declares further settings.
   *
   * @param config its fields that are set
   * @return this builder
   */
  public NewGroup config(QueueConfig config) {
    request.mergeConfig(config);
    return this;
  }

  /**
   * Queues: gives a topic a rank or a weight.
   *
   * @param priority that of one topic
   * @return this builder
   */
  public NewGroup priority(TopicPriority priority) {
    request.getPrioritiesBuilder().addTopics(priority);
    return this;
  }

  /**
   * QUEUE_BY_KEY: limits the rate of each key.
   *
   * @param interval the time between the deliveries of one key, at most a day
   * @return this builder
   */
  public NewGroup keyInterval(Duration interval) {
    request.setKeyIntervalMs(Clock.intMillis(interval));
    return this;
  }

  /**
   * Goes on after damaged records that no replica has.
   *
   * @return this builder
   */
  public NewGroup skipDamaged() {
    request.setSkipDamaged(true);
    return this;
  }

  /**
   * Leaves a consumer group that exists as it is, instead of failing with GROUP_EXISTS.
   *
   * @return this builder
   */
  public NewGroup ifNotExists() {
    request.setIfNotExists(true);
    return this;
  }

  /**
   * Makes the call.
   *
   * @return the consumer group, and whether this call has created it
   */
  public CreateGroupResponse create() {
    return admin.createGroup(request.build());
  }
}
