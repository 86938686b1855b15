from collections.abc import AsyncIterator, Iterable, Sequence

from google.protobuf.message import Message
from grpc import StatusCode

from kelda._group_options import Mode, group_topics, parse_mode, queue_config, to_ms
from kelda._net.transport import Transport
from kelda._position import Start, start_position
from kelda._schedules import Schedules
from kelda._schema import to_schema
from kelda._watch import watch
from kelda.errors import KeldaError, TopicExistsError
from kelda.errors._base import ignored_error, require_type
from kelda.v1 import cluster_service_pb2 as cluster
from kelda.v1 import dead_letter_pb2 as letters
from kelda.v1 import group_service_pb2 as groups
from kelda.v1 import schema_service_pb2 as schemas
from kelda.v1 import table_service_pb2 as tables
from kelda.v1 import topic_service_pb2 as topics
from kelda.v1.group_pb2 import (
    GROUP_MODE_UNSPECIFIED,
    GroupOffset,
    QueueConfig,
    QueuePriorities,
    TopicPriority,
)
from kelda.v1.quota_pb2 import Quota, QuotaInfo, QuotaKey
from kelda.v1.schema_pb2 import SchemaVersion
from kelda.v1.topic_pb2 import Schema, SchemaConfig, Topic, TopicConfig


class Admin:
    """Manages topics, consumer groups, quotas and the cluster. Each client has one as `Client.admin`.

    It takes and returns the messages of `kelda.v1`, whose comments name the errors of each call. All methods
    raise `kelda.errors.KeldaError`. A method that is *not idempotent* is not repeated after an unknown
    outcome: after UNAVAILABLE or DEADLINE_EXCEEDED, look whether it has taken effect.

    With `topic_id`, a call raises `kelda.errors.TopicReplacedError` if the topic has another id. For dead
    letters, that is the id of the dead-letter topic.
    """

    def __init__(self, transport: Transport) -> None:
        """@private"""  # noqa: D415
        self._transport = transport
        self._call = transport.call
        self.schedules: Schedules = Schedules(transport)
        """Manages repeating jobs."""

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int = 1,
        replication_factor: int = 0,
        config: TopicConfig | None = None,
        schema: type[Message] | Schema | None = None,
        schema_config: SchemaConfig | None = None,
        if_not_exists: bool = False,
    ) -> Topic:
        """Creates a topic. A replication factor of 0 is 3, or 1 in a smaller cluster.

        With `if_not_exists`, it returns a topic that exists as it is. Otherwise it is not idempotent.

        `schema` may be a generated message class. If an older broker has created the topic without it, the
        error has the code UNIMPLEMENTED.
        """
        request = topics.CreateTopicRequest(
            name=name,
            partition_count=partitions,
            replication_factor=replication_factor,
            config=config,
            schema=to_schema(schema),
            schema_config=schema_config,
            if_not_exists=if_not_exists,
        )
        try:
            answer = await self._call(lambda node: node.topics.CreateTopic, request, idempotent=if_not_exists)
        except TopicExistsError:
            if not if_not_exists:
                raise
            # An older node ignores the field.
            return await self.get_topic(name)
        if schema is not None and not (answer.existed or answer.topic.HasField("schema")):
            raise ignored_error("schema")
        return answer.topic if answer.existed else _confirmed(answer.topic, request.config)

    async def get_topic(self, name: str) -> Topic:
        """Returns a topic with its partitions."""
        return (await self._call(lambda node: node.topics.GetTopic, topics.GetTopicRequest(name=name))).topic

    async def list_topics(self, prefix: str = "") -> list[Topic]:
        """Returns the topics of all pages, without their partitions."""
        request = topics.ListTopicsRequest(prefix=prefix)
        found: list[Topic] = []
        while True:
            page = await self._call(lambda node: node.topics.ListTopics, request)
            found += page.topics
            if not page.next_page_token:
                return found
            request.page_token = page.next_page_token

    async def update_topic(self, request: topics.UpdateTopicRequest) -> Topic:
        """Changes the configuration, the replication factor or the number of partitions."""
        require_type(request, topics.UpdateTopicRequest, "request")
        topic = (await self._call(lambda node: node.topics.UpdateTopic, request)).topic
        return topic if request.update_mask.paths else _confirmed(topic, request.config)

    async def delete_topic(self, name: str) -> None:
        """Deletes a topic with all its records. Not idempotent."""
        request = topics.DeleteTopicRequest(name=name)
        await self._call(lambda node: node.topics.DeleteTopic, request, idempotent=False)

    async def update_schema(
        self,
        topic: str,
        schema: type[Message] | Schema | None = None,
        *,
        config: SchemaConfig | None = None,
        validate_only: bool = False,
        replace: bool = False,
        force: bool = False,
        revert_to_version: int = 0,
    ) -> schemas.UpdateSchemaResponse:
        """Gives a topic its first schema, a new version, or another configuration.

        `validate_only` only checks. `replace` deletes the earlier versions instead of comparing with them.
        `revert_to_version`, in place of `schema`, takes later versions back: it adds that one again.

        If filters of consumer groups would fail, it raises `kelda.errors.SchemaInUseError`. With `force` it
        makes the change, and names them in `dependents`.
        """
        request = schemas.UpdateSchemaRequest(
            topic=topic,
            schema=to_schema(schema),
            config=config,
            validate_only=validate_only,
            replace=replace,
            force=force,
            revert_to_version=revert_to_version,
        )
        return await self._call(lambda node: node.schemas.UpdateSchema, request)

    async def get_schema(
        self, topic: str, version: int = 0, *, with_text: bool = False, with_stats: bool = False
    ) -> schemas.GetSchemaResponse:
        """Returns one version of a topic's schema, by default the newest."""
        request = schemas.GetSchemaRequest(
            topic=topic, version=version, with_text=with_text, with_stats=with_stats
        )
        return await self._call(lambda node: node.schemas.GetSchema, request)

    async def list_schema_versions(self, topic: str) -> list[SchemaVersion]:
        """Returns the versions of a topic's schema, oldest first and without their descriptor sets."""
        request = schemas.ListSchemaVersionsRequest(topic=topic)
        return list((await self._call(lambda node: node.schemas.ListSchemaVersions, request)).versions)

    async def delete_schema(self, topic: str, *, force: bool = False) -> schemas.DeleteSchemaResponse:
        """Deletes all versions, so that the topic takes any bytes again. `force` is as in `update_schema`."""
        request = schemas.DeleteSchemaRequest(topic=topic, force=force)
        return await self._call(lambda node: node.schemas.DeleteSchema, request)

    async def list_offsets(self, topic: str, position: Start = "latest") -> list[topics.PartitionOffset]:
        """Returns the offset of an end or a time in each partition."""
        request = topics.ListOffsetsRequest(topic=topic, position=start_position(position))
        return list((await self._call(lambda node: node.topics.ListOffsets, request)).offsets)

    async def delete_records(self, request: topics.DeleteRecordsRequest) -> list[topics.PartitionOffset]:
        """Deletes the oldest records of partitions, and returns their new starts. Not idempotent."""
        require_type(request, topics.DeleteRecordsRequest, "request")
        response = await self._call(lambda node: node.topics.DeleteRecords, request, idempotent=False)
        return list(response.offsets)

    async def preview_trim(self, request: topics.DeleteRecordsRequest) -> list[groups.GroupLoss]:
        """Returns the records that each consumer group would lose by `delete_records`. It changes nothing."""
        require_type(request, topics.DeleteRecordsRequest, "request")
        # The two requests have the same fields.
        preview = groups.PreviewTrimRequest.FromString(request.SerializeToString())
        return list((await self._call(lambda node: node.groups.PreviewTrim, preview)).losses)

    async def compact_topic(self, topic: str) -> list[tables.TablePartition]:
        """Asks for a pass of compaction. It is over when no partition of `describe_table` is `compacting`."""
        request = tables.CompactTopicRequest(topic=topic)
        return list((await self._call(lambda node: node.tables.CompactTopic, request)).partitions)

    async def describe_table(self, topic: str) -> list[tables.TablePartition]:
        """Returns the state of compaction and of the key index in each partition."""
        request = tables.DescribeTableRequest(topic=topic)
        return list((await self._call(lambda node: node.tables.DescribeTable, request)).partitions)

    async def create_group(
        self,
        group: str,
        topics: str | Sequence[str] = (),
        *,
        prefix: str = "",
        mode: Mode | None = None,
        start: Start = "earliest",
        filter: str | None = None,  # noqa: A002
        lease: float | None = None,
        attempts_max: int | None = None,
        retry_delay: float | None = None,
        config: QueueConfig | None = None,
        priorities: Sequence[TopicPriority] = (),
        key_interval: float | None = None,
        skip_damaged: bool = False,
        if_not_exists: bool = False,
        validate_only: bool = False,
    ) -> groups.CreateGroupResponse:
        """Creates a consumer group. It declares the given filter and settings, so no member changes them.

        Args:
            group: Name of the consumer group.
            topics: Its topic or topics. They need not exist.
            prefix: It also reads all topics whose name starts with this.
            mode: As in `Client.member`. None: `"log"`, or any if the consumer group exists.
            start: Where it starts.
            filter: A CEL expression. `""` declares that it has none.
            lease: Seconds of a lease.
            attempts_max: A record becomes a dead letter after so many failed deliveries.
            retry_delay: Seconds after the first failed delivery.
            config: Further settings of a queue. The three arguments above replace its fields.
            priorities: The ranks and weights of the topics of a queue.
            key_interval: In `"queue_by_key"`: seconds between the deliveries of one key.
            skip_damaged: Go on after records that are damaged on all replicas.
            if_not_exists: Leave a consumer group that exists as it is. Without it, the call is not
                idempotent, and raises `kelda.errors.GroupExistsError`.
            validate_only: Check everything, and create nothing.
        """
        require_type(group, str, "group")
        require_type(filter, str | None, "filter")
        require_type(config, QueueConfig | None, "config")
        request = groups.CreateGroupRequest(
            group=group,
            topics=group_topics(topics, prefix),
            mode=GROUP_MODE_UNSPECIFIED if mode is None else parse_mode(mode),
            start=start_position(start),
            config=queue_config(lease, attempts_max, retry_delay, config),
            priorities=QueuePriorities(topics=priorities) if priorities else None,
            key_interval_ms=to_ms(key_interval, "key_interval"),
            filter=filter,
            skip_damaged=skip_damaged,
            if_not_exists=if_not_exists,
            validate_only=validate_only,
        )
        return await self._call(
            lambda node: node.groups.CreateGroup, request, idempotent=if_not_exists or validate_only
        )

    async def list_groups(self, prefix: str = "") -> list[groups.ConsumerGroup]:
        """Returns the consumer groups of all pages, except those in a damaged partition of `__groups`."""
        request = groups.ListGroupsRequest(prefix=prefix)
        found: list[groups.ConsumerGroup] = []
        while True:
            page = await self._call(lambda node: node.groups.ListGroups, request)
            found += page.groups
            if not page.next_page_token:
                return found
            request.page_token = page.next_page_token

    async def describe_group(self, group: str) -> groups.DescribeGroupResponse:
        """Returns the members, the assignment and the lag of a consumer group."""
        return await self._call(
            lambda node: node.groups.DescribeGroup, groups.DescribeGroupRequest(group=group)
        )

    async def describe_record(
        self, group: str, topic: str, partition: int, offset: int, *, topic_id: int | None = None
    ) -> groups.DescribeRecordResponse:
        """Returns the state of one record in a consumer group."""
        request = groups.DescribeRecordRequest(
            group=group, topic=topic, partition=partition, offset=offset, topic_id=topic_id
        )
        return await self._call(lambda node: node.groups.DescribeRecord, request)

    async def update_group(self, request: groups.UpdateGroupRequest) -> groups.ConsumerGroup:
        """Changes topics, filter or configuration of a consumer group, or pauses or resumes it.

        It declares the values that it sets, and `undeclare` leaves settings to the members again.
        """
        require_type(request, groups.UpdateGroupRequest, "request")
        if request.validate_only:
            await self._require_validation(request.group)
        group = (await self._call(lambda node: node.groups.UpdateGroup, request)).group
        if request.filter and not group.filter:
            raise ignored_error("filter")
        if request.priorities.topics and not group.priorities.topics:
            raise ignored_error("priorities")
        if request.key_interval_ms and not group.key_interval_ms:
            raise ignored_error("key interval")
        return group

    async def _require_validation(self, group: str) -> None:
        """An older node would ignore `validate_only`, and make the change. It lacks this call too."""
        probe = groups.CreateGroupRequest(group=group, if_not_exists=True, validate_only=True)
        try:
            await self._call(lambda node: node.groups.CreateGroup, probe)
        except KeldaError as error:
            if error.code not in (StatusCode.INVALID_ARGUMENT, StatusCode.PERMISSION_DENIED):
                raise

    async def delete_group(self, group: str) -> None:
        """Deletes a consumer group, but not its dead letters. Not idempotent."""
        request = groups.DeleteGroupRequest(group=group)
        await self._call(lambda node: node.groups.DeleteGroup, request, idempotent=False)

    async def reset_groups_partition(self, partition: int) -> None:
        """Empties a damaged partition of `__groups`, which deletes its consumer groups. Not idempotent."""
        request = groups.ResetGroupsPartitionRequest(partition=partition)
        await self._call(lambda node: node.groups.ResetGroupsPartition, request, idempotent=False)

    async def commit_offsets(self, group: str, offsets: Iterable[GroupOffset]) -> None:
        """Stores offsets for a consumer group in LOG mode that has no members."""
        request = groups.CommitOffsetsRequest(group=group, offsets=offsets)
        await self._call(lambda node: node.groups.CommitOffsets, request)

    async def fetch_offsets(self, group: str, topic: str = "") -> list[GroupOffset]:
        """Returns the offsets of a consumer group in LOG mode, for one topic or all."""
        request = groups.FetchOffsetsRequest(group=group, topic=topic)
        return list((await self._call(lambda node: node.groups.FetchOffsets, request)).offsets)

    async def reset_offsets(self, request: groups.ResetOffsetsRequest) -> list[groups.OffsetReset]:
        """Moves a consumer group to another position. Not idempotent."""
        require_type(request, groups.ResetOffsetsRequest, "request")
        response = await self._call(
            lambda node: node.groups.ResetOffsets, request, idempotent=request.dry_run
        )
        return list(response.resets)

    async def cancel_scheduled(
        self, group: str, topic: str, partition: int, offset: int, *, topic_id: int | None = None
    ) -> None:
        """Keeps a scheduled record from being delivered to a consumer group."""
        request = groups.CancelScheduledRequest(
            group=group, topic=topic, partition=partition, offset=offset, topic_id=topic_id
        )
        await self._call(lambda node: node.groups.CancelScheduled, request)

    async def list_dead_letters(
        self, group: str, matching: letters.DeadLetterFilter | None = None, *, topic_id: int | None = None
    ) -> AsyncIterator[letters.DeadLetter]:
        """Iterates over dead letters, oldest first, without their values and headers."""
        request = letters.ListDeadLettersRequest(group=group, filter=matching, topic_id=topic_id)
        while True:
            page = await self._call(lambda node: node.groups.ListDeadLetters, request)
            for letter in page.dead_letters:
                yield letter
            if not page.HasField("next_offset"):
                return
            request.start_offset = page.next_offset
            if page.topic_id:
                request.topic_id = page.topic_id

    async def peek_dead_letter(
        self, group: str, offset: int, *, topic_id: int | None = None
    ) -> letters.DeadLetter:
        """Returns a dead letter with its whole record."""
        request = letters.PeekDeadLetterRequest(group=group, offset=offset, topic_id=topic_id)
        return (await self._call(lambda node: node.groups.PeekDeadLetter, request)).dead_letter

    async def redrive_dead_letters(
        self,
        group: str,
        matching: letters.DeadLetterFilter | None = None,
        *,
        topic: str = "",
        records_per_second: int = 1000,
        topic_id: int | None = None,
    ) -> int:
        """Produces dead letters again, by default where they came from. Returns how many. Not idempotent.

        All readers of the topic see them again; `retry_dead_letters` avoids that.
        """
        request = letters.RedriveDeadLettersRequest(
            group=group,
            filter=matching,
            topic=topic,
            records_per_second=records_per_second,
            topic_id=topic_id,
        )
        count = 0
        while True:
            step = await self._call(lambda node: node.groups.RedriveDeadLetters, request, idempotent=False)
            count += step.redriven_count
            if not step.HasField("next_offset"):
                return count
            request.start_offset, request.end_offset = step.next_offset, step.end_offset
            if step.topic_id:
                request.topic_id = step.topic_id

    async def retry_dead_letters(
        self,
        group: str,
        matching: letters.DeadLetterFilter | None = None,
        *,
        records_per_second: int = 1000,
        topic_id: int | None = None,
    ) -> int:
        """Puts dead letters back into the queue of this consumer group alone. Returns how many."""
        request = letters.RetryDeadLettersRequest(
            group=group, filter=matching, records_per_second=records_per_second, topic_id=topic_id
        )
        count = 0
        while True:
            step = await self._call(lambda node: node.groups.RetryDeadLetters, request)
            count += step.retried_count
            if not step.HasField("next_offset"):
                return count
            request.start_offset, request.end_offset = step.next_offset, step.end_offset
            request.topic_id = step.topic_id

    async def purge_dead_letters(
        self, group: str, end_offset: int | None = None, *, topic_id: int | None = None
    ) -> int:
        """Deletes the dead letters below an offset, or all. Returns how many. Not idempotent."""
        request = letters.PurgeDeadLettersRequest(group=group, end_offset=end_offset, topic_id=topic_id)
        response = await self._call(lambda node: node.groups.PurgeDeadLetters, request, idempotent=False)
        return response.purged_count

    async def set_quota(self, key: QuotaKey, per_second: int) -> None:
        """Sets a quota, or changes its rate."""
        request = cluster.SetQuotaRequest(quota=Quota(key=key, per_second=per_second))
        await self._call(lambda node: node.cluster.SetQuota, request)

    async def delete_quota(self, key: QuotaKey) -> None:
        """Deletes a quota, if there is one."""
        await self._call(lambda node: node.cluster.DeleteQuota, cluster.DeleteQuotaRequest(key=key))

    async def list_quotas(self) -> list[QuotaInfo]:
        """Returns the quotas that are in force on the answering node."""
        return list(
            (await self._call(lambda node: node.cluster.ListQuotas, cluster.ListQuotasRequest())).quotas
        )

    async def get_status(self) -> cluster.GetStatusResponse:
        """Returns the status of the answering node, and of the cluster as that node sees it."""
        return await self._call(lambda node: node.cluster.GetStatus, cluster.GetStatusRequest())

    async def list_nodes(self) -> list[cluster.Node]:
        """Returns the nodes of the cluster."""
        return list((await self._call(lambda node: node.cluster.ListNodes, cluster.ListNodesRequest())).nodes)

    def watch_cluster(self) -> AsyncIterator[cluster.WatchClusterResponse]:
        """Iterates over the `state` of the cluster, and then over each `change`, until the caller stops.

        Each message is whole, and none is a heartbeat. After a broken or silent stream, a new `state`
        replaces all earlier messages. The close of the client raises `kelda.errors.ClosedError`.
        """
        return watch(self._transport)

    async def get_assignment_plan(self) -> cluster.GetAssignmentPlanResponse:
        """Returns the moves that would balance the cluster."""
        return await self._call(
            lambda node: node.cluster.GetAssignmentPlan, cluster.GetAssignmentPlanRequest()
        )

    async def rebalance(self) -> cluster.RebalanceResponse:
        """Starts those moves now."""
        return await self._call(lambda node: node.cluster.Rebalance, cluster.RebalanceRequest())

    async def drain_node(self, node_id: int, *, undo: bool = False) -> cluster.Node:
        """Starts to move all replicas off a node, or cancels that."""
        request = cluster.DrainNodeRequest(node_id=node_id, undo=undo)
        return (await self._call(lambda node: node.cluster.DrainNode, request)).node

    async def remove_node(self, node_id: int, *, force: bool = False) -> cluster.RemoveNodeResponse:
        """Removes a node for good. Call it again until the answer says `removed`. Not idempotent."""
        request = cluster.RemoveNodeRequest(node_id=node_id, force=force)
        return await self._call(lambda node: node.cluster.RemoveNode, request, idempotent=False)

    async def transfer_leadership(self, topic: str, partition: int, node_id: int) -> None:
        """Makes another replica the leader of a partition."""
        request = cluster.TransferLeadershipRequest(topic=topic, partition=partition, node_id=node_id)
        await self._call(lambda node: node.cluster.TransferLeadership, request)


def _confirmed(topic: Topic, asked: TopicConfig) -> Topic:
    """An older node ignores newer settings, and would then delete keys or fill its disk."""
    if (asked.compact and not topic.config.compact) or (asked.key_index and not topic.config.key_index):
        raise ignored_error("table settings")
    if asked.tiered and not topic.config.tiered:
        raise ignored_error("setting tiered")
    return topic
