package io.kelda.client;

import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kelda.v1.ClusterServiceGrpc;
import io.kelda.v1.CompactTopicRequest;
import io.kelda.v1.ConsumerGroup;
import io.kelda.v1.CreateGroupRequest;
import io.kelda.v1.CreateGroupResponse;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.DeadLetter;
import io.kelda.v1.DeleteGroupRequest;
import io.kelda.v1.DeleteQuotaRequest;
import io.kelda.v1.DeleteSchemaRequest;
import io.kelda.v1.DeleteSchemaResponse;
import io.kelda.v1.DeleteTopicRequest;
import io.kelda.v1.DescribeGroupRequest;
import io.kelda.v1.DescribeGroupResponse;
import io.kelda.v1.DescribeRecordRequest;
import io.kelda.v1.DescribeRecordResponse;
import io.kelda.v1.DescribeTableRequest;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GetSchemaRequest;
import io.kelda.v1.GetSchemaResponse;
import io.kelda.v1.GetStatusRequest;
import io.kelda.v1.GetStatusResponse;
import io.kelda.v1.GetTopicRequest;
import io.kelda.v1.GroupLoss;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.ListDeadLettersRequest;
import io.kelda.v1.ListGroupsRequest;
import io.kelda.v1.ListNodesRequest;
import io.kelda.v1.ListQuotasRequest;
import io.kelda.v1.ListSchemaVersionsRequest;
import io.kelda.v1.ListTopicsRequest;
import io.kelda.v1.PeekDeadLetterRequest;
import io.kelda.v1.PreviewTrimRequest;
import io.kelda.v1.ProduceRequest;
import io.kelda.v1.PurgeDeadLettersRequest;
import io.kelda.v1.Quota;
import io.kelda.v1.QuotaInfo;
import io.kelda.v1.QuotaKey;
import io.kelda.v1.RedriveDeadLettersRequest;
import io.kelda.v1.RetryDeadLettersRequest;
import io.kelda.v1.SchemaServiceGrpc;
import io.kelda.v1.SchemaVersion;
import io.kelda.v1.SetQuotaRequest;
import io.kelda.v1.TablePartition;
import io.kelda.v1.TableServiceGrpc;
import io.kelda.v1.Topic;
import io.kelda.v1.TopicServiceGrpc;
import io.kelda.v1.UpdateGroupRequest;
import io.kelda.v1.UpdateSchemaRequest;
import io.kelda.v1.UpdateSchemaResponse;
import io.kelda.v1.UpdateTopicRequest;
import io.kelda.v1.WatchClusterResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Predicate;

/**
 * Manages topics, consumer groups, quotas and the cluster. It takes and returns the generated
 * messages, whose comments in proto/kelda/v1 are the specification.
 *
 * <p>Each method blocks, and throws {@link KeldaException}. It repeats a call within the client's
 * timeout, unless the call may have taken effect and is not idempotent. Threads may share an admin.
 */
public final class Admin {
  private final Nodes nodes;

  Admin(Nodes nodes) {
    this.nodes = nodes;
  }

  /**
   * Creates a topic with the default configuration.
   *
   * @param name name of the topic
   * @param partitions number of partitions
   * @return the topic
   */
  public Topic createTopic(String name, int partitions) {
    return createTopic(
        CreateTopicRequest.newBuilder().setName(name).setPartitionCount(partitions).build());
  }

  /**
   * As {@link #createTopic(String, int)}, but returns a topic that exists as it is.
   *
   * @param name name of the topic
   * @param partitions number of partitions of a new topic
   * @return the topic
   */
  public Topic createTopicIfNotExists(String name, int partitions) {
    var request = CreateTopicRequest.newBuilder().setName(name).setPartitionCount(partitions);
    return createTopic(request.setIfNotExists(true).build());
  }

  /**
   * Creates a topic, and waits until its partitions have leaders.
   *
   * @param request name, size, configuration, and a schema from {@link Schemas#of}; with {@code
   *     if_not_exists} a topic that exists is returned as it is
   * @return the topic
   */
  public Topic createTopic(CreateTopicRequest request) {
    return Declarations.createTopic(this, request);
  }

  /**
   * {@return a topic with its partitions}
   *
   * @param name name of the topic
   */
  public Topic getTopic(String name) {
    var request = GetTopicRequest.newBuilder().setName(name).build();
    return repeat(TopicServiceGrpc.getGetTopicMethod(), request).getTopic();
  }

  /**
   * {@return the topics on all pages, in order of name}
   *
   * @param prefix start of their names; may be empty
   */
  public List<Topic> listTopics(String prefix) {
    var topics = new ArrayList<Topic>();
    var request = ListTopicsRequest.newBuilder().setPrefix(prefix);
    do {
      var page = repeat(TopicServiceGrpc.getListTopicsMethod(), request.build());
      topics.addAll(page.getTopicsList());
      request.setPageToken(page.getNextPageToken());
    } while (!request.getPageToken().isEmpty());
    return topics;
  }

  /**
   * Changes the configuration, the replication factor or the number of partitions.
   *
   * @param request the topic and its changes
   * @return the changed topic
   */
  public Topic updateTopic(UpdateTopicRequest request) {
    return Declarations.updateTopic(this, request);
  }

  /**
   * Deletes a topic and all its records.
   *
   * @param name name of the topic
   */
  public void deleteTopic(String name) {
    call(
        TopicServiceGrpc.getDeleteTopicMethod(),
        DeleteTopicRequest.newBuilder().setName(name).build());
  }

  /**
   * Asks for a pass of compaction. It is over when {@link #describeTable} shows none.
   *
   * @param topic name of the topic
   * @return its partitions
   */
  public List<TablePartition> compactTopic(String topic) {
    var request = CompactTopicRequest.newBuilder().setTopic(topic).build();
    return repeat(TableServiceGrpc.getCompactTopicMethod(), request).getPartitionsList();
  }

  /**
   * {@return the state of compaction and of the key index in each partition}
   *
   * @param topic name of the topic
   */
  public List<TablePartition> describeTable(String topic) {
    var request = DescribeTableRequest.newBuilder().setTopic(topic).build();
    return repeat(TableServiceGrpc.getDescribeTableMethod(), request).getPartitionsList();
  }

  /**
   * Gives a topic its first schema, a new version, or another configuration. If filters of consumer
   * groups would fail, it throws SCHEMA_IN_USE, unless the request has {@code force}.
   *
   * @param request the topic, and a schema from {@link Schemas#of}; with {@code validate_only} the
   *     call only checks, and {@code revert_to_version} takes later versions back
   * @return the schema in force
   */
  public UpdateSchemaResponse updateSchema(UpdateSchemaRequest request) {
    return repeat(SchemaServiceGrpc.getUpdateSchemaMethod(), request);
  }

  /**
   * {@return one version of a schema}
   *
   * @param request the topic, and a version other than the newest
   */
  public GetSchemaResponse getSchema(GetSchemaRequest request) {
    return repeat(SchemaServiceGrpc.getGetSchemaMethod(), request);
  }

  /**
   * {@return the versions of a schema, oldest first and without their descriptor sets}
   *
   * @param topic name of the topic
   */
  public List<SchemaVersion> listSchemaVersions(String topic) {
    var request = ListSchemaVersionsRequest.newBuilder().setTopic(topic).build();
    return repeat(SchemaServiceGrpc.getListSchemaVersionsMethod(), request).getVersionsList();
  }

  /**
   * Deletes all versions of a schema, so that the topic takes any bytes again.
   *
   * @param topic name of the topic
   */
  public void deleteSchema(String topic) {
    deleteSchema(DeleteSchemaRequest.newBuilder().setTopic(topic).build());
  }

  /**
   * As {@link #deleteSchema(String)}.
   *
   * @param request the topic; {@code force} is as in {@link #updateSchema}
   * @return whether it had a schema, and the consumer groups that a forced change stalls
   */
  public DeleteSchemaResponse deleteSchema(DeleteSchemaRequest request) {
    return repeat(SchemaServiceGrpc.getDeleteSchemaMethod(), request);
  }

  /**
   * {@return a builder that creates a consumer group}
   *
   * @param group its name
   * @param topics its topics, which need not exist
   */
  public NewGroup newGroup(String group, String... topics) {
    return new NewGroup(this, group, List.of(topics));
  }

  /**
   * Creates a consumer group, and declares the filter and the settings that the request has.
   *
   * @param request the consumer group; without {@code if_not_exists} the call may throw
   *     GROUP_EXISTS
   * @return the consumer group, and whether this call has created it
   */
  public CreateGroupResponse createGroup(CreateGroupRequest request) {
    return Declarations.createGroup(this, request);
  }

  /**
   * {@return the consumer groups on all pages, in order of name}
   *
   * @param prefix start of their names; may be empty
   */
  public List<ConsumerGroup> listGroups(String prefix) {
    var groups = new ArrayList<ConsumerGroup>();
    var request = ListGroupsRequest.newBuilder().setPrefix(prefix);
    do {
      var page = repeat(GroupServiceGrpc.getListGroupsMethod(), request.build());
      groups.addAll(page.getGroupsList());
      request.setPageToken(page.getNextPageToken());
    } while (!request.getPageToken().isEmpty());
    return groups;
  }

  /**
   * {@return members, assignment and lag of a consumer group}
   *
   * @param group its name
   */
  public DescribeGroupResponse describeGroup(String group) {
    var request = DescribeGroupRequest.newBuilder().setGroup(group).build();
    return repeat(GroupServiceGrpc.getDescribeGroupMethod(), request);
  }

  /**
   * {@return the state of one record in a consumer group}
   *
   * @param request the consumer group and the record
   */
  public DescribeRecordResponse describeRecord(DescribeRecordRequest request) {
    return repeat(GroupServiceGrpc.getDescribeRecordMethod(), request);
  }

  /**
   * {@return the records that each consumer group would lose by a trim} It changes nothing.
   *
   * @param request the topic and the trim of each partition
   */
  public List<GroupLoss> previewTrim(PreviewTrimRequest request) {
    return repeat(GroupServiceGrpc.getPreviewTrimMethod(), request).getLossesList();
  }

  /**
   * Changes, pauses or resumes a consumer group. It declares the values that it sets, and {@code
   * undeclare} leaves settings to the members again.
   *
   * @param request the consumer group and its changes
   * @return the changed consumer group
   */
  public ConsumerGroup updateGroup(UpdateGroupRequest request) {
    return Declarations.updateGroup(this, request);
  }

  /** {@return the calls that manage repeating jobs} */
  public Schedules schedules() {
    return new Schedules(this);
  }

  /**
   * Deletes a consumer group that has no members.
   *
   * @param group its name
   */
  public void deleteGroup(String group) {
    call(
        GroupServiceGrpc.getDeleteGroupMethod(),
        DeleteGroupRequest.newBuilder().setGroup(group).build());
  }

  /**
   * Visits dead letters, oldest first, and holds only one page of them at a time.
   *
   * @param request the consumer group and a filter
   * @param visitor gets each dead letter, without value and headers
   */
  public void listDeadLetters(ListDeadLettersRequest request, Consumer<DeadLetter> visitor) {
    DeadLetters.list(this, request, visitor);
  }

  /**
   * {@return one dead letter with its whole record}
   *
   * @param group name of the consumer group
   * @param offset offset of the dead letter
   */
  public DeadLetter peekDeadLetter(String group, long offset) {
    return peekDeadLetter(
        PeekDeadLetterRequest.newBuilder().setGroup(group).setOffset(offset).build());
  }

  /**
   * {@return one dead letter with its whole record}
   *
   * @param request the consumer group, the offset, and the id that the dead-letter topic must have
   */
  public DeadLetter peekDeadLetter(PeekDeadLetterRequest request) {
    return repeat(GroupServiceGrpc.getPeekDeadLetterMethod(), request).getDeadLetter();
  }

  /**
   * Puts dead letters back into their own queue, in as many steps as it takes. No other reader of
   * the topic sees them again.
   *
   * @param request the consumer group, a filter and a rate
   * @return how many were put back, without those of a step whose answer was lost
   */
  public long retryDeadLetters(RetryDeadLettersRequest request) {
    return DeadLetters.retry(this, request);
  }

  /**
   * Produces dead letters again, in as many steps as it takes. All readers of the topic see them;
   * {@link #retryDeadLetters} avoids that.
   *
   * @param request the consumer group, a filter and a rate
   * @return how many were produced
   */
  public long redriveDeadLetters(RedriveDeadLettersRequest request) {
    return DeadLetters.redrive(this, request);
  }

  /**
   * Deletes all dead letters of a consumer group.
   *
   * @param group its name
   * @return how many were deleted
   */
  public long purgeDeadLetters(String group) {
    return purgeDeadLetters(PurgeDeadLettersRequest.newBuilder().setGroup(group).build());
  }

  /**
   * Deletes some or all dead letters of a consumer group.
   *
   * @param request the consumer group, an end, and the id that the dead-letter topic must have
   * @return how many were deleted
   */
  public long purgeDeadLetters(PurgeDeadLettersRequest request) {
    return call(GroupServiceGrpc.getPurgeDeadLettersMethod(), request).getPurgedCount();
  }

  /**
   * Sets a quota, or changes its rate.
   *
   * @param key names the quota
   * @param perSecond requests, records or bytes per second
   */
  public void setQuota(QuotaKey key, long perSecond) {
    var quota = Quota.newBuilder().setKey(key).setPerSecond(perSecond);
    repeat(
        ClusterServiceGrpc.getSetQuotaMethod(),
        SetQuotaRequest.newBuilder().setQuota(quota).build());
  }

  /**
   * Deletes a quota, if there is one.
   *
   * @param key names the quota
   */
  public void deleteQuota(QuotaKey key) {
    repeat(
        ClusterServiceGrpc.getDeleteQuotaMethod(),
        DeleteQuotaRequest.newBuilder().setKey(key).build());
  }

  /** {@return the quotas that are in force} */
  public List<QuotaInfo> listQuotas() {
    return repeat(ClusterServiceGrpc.getListQuotasMethod(), ListQuotasRequest.getDefaultInstance())
        .getQuotasList();
  }

  /** {@return the status of one node, and of the cluster as that node sees it} */
  public GetStatusResponse getStatus() {
    return repeat(ClusterServiceGrpc.getGetStatusMethod(), GetStatusRequest.getDefaultInstance());
  }

  /** {@return the nodes of the cluster, in order of id} */
  public List<io.kelda.v1.Node> listNodes() {
    return repeat(ClusterServiceGrpc.getListNodesMethod(), ListNodesRequest.getDefaultInstance())
        .getNodesList();
  }

  /**
   * Tells the state of the cluster, and then each change. After a broken or silent stream it goes
   * on with the whole state again, however long that takes, unless the client has a timeout of the
   * program's own. An interrupt or the close of the client ends it with CANCELLED.
   *
   * @param listener gets each {@code state} and {@code change} in one piece, on this thread, and
   *     returns whether to go on
   */
  public void watchCluster(Predicate<WatchClusterResponse> listener) {
    ClusterWatch.run(nodes, listener);
  }

  /**
   * Makes any other unary call, and repeats it only after errors that leave no effect.
   *
   * @param <Q> type of the request
   * @param <R> type of the response
   * @param method such as {@code GroupServiceGrpc.getResetOffsetsMethod()}
   * @param request the request
   * @return the response
   */
  public <Q, R> R call(MethodDescriptor<Q, R> method, Q request) {
    if (method.getType() != MethodDescriptor.MethodType.UNARY) {
      throw new IllegalArgumentException(method.getFullMethodName() + " is a stream");
    }
    // Its shares may have been written in part, whatever the broker says.
    boolean isProduce = request instanceof ProduceRequest;
    Predicate<KeldaException> isSafe = isProduce ? Admin::wasNotAuthenticated : Admin::hadNoEffect;
    return call(method, request, isSafe);
  }

  <Q, R> R call(MethodDescriptor<Q, R> method, Q request, Predicate<KeldaException> isSafe) {
    try (var link = new Link<>(nodes, method, request, new Signal(), isSafe)) {
      return link.await(request);
    }
  }

  <Q, R> R repeat(MethodDescriptor<Q, R> method, Q request) {
    try (var link = new Link<>(nodes, method, request, new Signal())) {
      return link.await(request);
    }
  }

  static boolean hadNoEffect(KeldaException error) {
    return switch (error.reason()) {
      case ERROR_REASON_NOT_READY, ERROR_REASON_NO_CATALOG_LEADER -> true;
      case ERROR_REASON_TRANSACTION_CONFLICT, ERROR_REASON_TRANSACTION_ABORTED -> true;
      default -> error.code() == Status.Code.RESOURCE_EXHAUSTED || wasNotAuthenticated(error);
    };
  }

  static boolean wasNotAuthenticated(KeldaException error) {
    return error.code() == Status.Code.UNAUTHENTICATED
        || error.reason() == ErrorReason.ERROR_REASON_AUTH_UNAVAILABLE;
  }
}
