package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.ConsumerGroup;
import io.kelda.v1.CreateGroupRequest;
import io.kelda.v1.CreateGroupResponse;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.CreateTopicResponse;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.Topic;
import io.kelda.v1.TopicConfig;
import io.kelda.v1.TopicServiceGrpc;
import io.kelda.v1.UpdateGroupRequest;
import io.kelda.v1.UpdateTopicRequest;
import java.util.function.Predicate;

/** The calls that declare topics and consumer groups, with their checks for older nodes. */
final class Declarations {
  private Declarations() {}

  static Topic createTopic(Admin admin, CreateTopicRequest request) {
    var method = TopicServiceGrpc.getCreateTopicMethod();
    // After NO_LEADER, the broker has deleted the topic again.
    Predicate<KeldaException> isSafe =
        error -> Admin.hadNoEffect(error) || error.reason() == ErrorReason.ERROR_REASON_NO_LEADER;
    CreateTopicResponse answer;
    try {
      answer =
          request.getIfNotExists()
              ? admin.repeat(method, request)
              : admin.call(method, request, isSafe);
    } catch (KeldaException e) {
      // An older node ignores the field.
      if (request.getIfNotExists() && e.reason() == ErrorReason.ERROR_REASON_TOPIC_EXISTS) {
        return admin.getTopic(request.getName());
      }
      throw e;
    }
    if (request.hasSchema() && !answer.getExisted() && !answer.getTopic().hasSchema()) {
      throw KeldaException.ignored("schema");
    }
    return answer.getExisted()
        ? answer.getTopic()
        : confirmed(answer.getTopic(), request.getConfig());
  }

  static Topic updateTopic(Admin admin, UpdateTopicRequest request) {
    Topic topic = admin.repeat(TopicServiceGrpc.getUpdateTopicMethod(), request).getTopic();
    boolean hasMask = request.getUpdateMask().getPathsCount() > 0;
    return hasMask ? topic : confirmed(topic, request.getConfig());
  }

  /** An older node ignores newer settings, and would then delete keys or fill its disk. */
  private static Topic confirmed(Topic topic, TopicConfig asked) {
    TopicConfig made = topic.getConfig();
    if ((asked.getCompact() && !made.getCompact())
        || (asked.getKeyIndex() && !made.getKeyIndex())) {
      throw KeldaException.ignored("table settings");
    }
    if (asked.getTiered() && !made.getTiered()) {
      throw KeldaException.ignored("setting tiered");
    }
    return topic;
  }

  static CreateGroupResponse createGroup(Admin admin, CreateGroupRequest request) {
    var method = GroupServiceGrpc.getCreateGroupMethod();
    boolean isIdempotent = request.getIfNotExists() || request.getValidateOnly();
    return isIdempotent ? admin.repeat(method, request) : admin.call(method, request);
  }

  static ConsumerGroup updateGroup(Admin admin, UpdateGroupRequest request) {
    if (request.getValidateOnly()) {
      requireValidation(admin, request.getGroup());
    }
    ConsumerGroup group = admin.repeat(GroupServiceGrpc.getUpdateGroupMethod(), request).getGroup();
    if (!request.getFilter().isEmpty() && group.getFilter().isEmpty()) {
      throw KeldaException.ignored("filter");
    }
    if (request.getPriorities().getTopicsCount() > 0 && !group.hasPriorities()) {
      throw KeldaException.ignored("priorities");
    }
    if (request.getKeyIntervalMs() > 0 && !group.hasKeyIntervalMs()) {
      throw KeldaException.ignored("key interval");
    }
    return group;
  }

  /** An older node would ignore validate_only, and make the change. It lacks this call too. */
  private static void requireValidation(Admin admin, String group) {
    var probe = CreateGroupRequest.newBuilder().setGroup(group);
    try {
      createGroup(admin, probe.setIfNotExists(true).setValidateOnly(true).build());
    } catch (KeldaException e) {
      if (e.code() != Status.Code.INVALID_ARGUMENT && e.code() != Status.Code.PERMISSION_DENIED) {
        throw e;
      }
    }
  }
}
