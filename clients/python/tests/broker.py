"""A broker in this process, with just enough of the contract, and with faults on request."""

import asyncio
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status

from kelda import batch, errors
from kelda.v1 import cluster_service_pb2 as cluster
from kelda.v1 import consume_service_pb2 as consume
from kelda.v1 import dead_letter_pb2 as letters
from kelda.v1 import group_service_pb2 as groups
from kelda.v1 import produce_service_pb2 as produce
from kelda.v1 import subscribe_pb2 as subscribe
from kelda.v1 import topic_service_pb2 as topics
from kelda.v1.group_pb2 import GroupThrottle, SettingOverride
from kelda.v1.limits_pb2 import Limits
from kelda.v1.record_pb2 import ConsumedRecord, LogRecord, RecordSet

TOPIC_ID = 7
LIMITS = Limits(record_bytes_max=1000, batch_bytes_max=2000, batch_records_max=100, record_headers_max=4)


def status(kind: type[errors.KeldaError], retry_after: int | None = None) -> Status:
    made = Status(code=kind.code.value[0], message="scripted")
    if kind.reason:
        made.details.add().Pack(ErrorInfo(domain="kelda", reason=kind.reason, metadata={"topic": "t"}))
    if retry_after is not None:
        made.details.add().Pack(RetryInfo(retry_delay={"seconds": retry_after}))
    return made


async def until(condition: Callable[[], object]) -> None:
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.005)


def records_message(partition: int, base_offset: int, *values: bytes) -> consume.ConsumeResponse:
    encoded = RecordSet(records=[LogRecord(value=value) for value in values]).SerializeToString()
    message = consume.ConsumeResponse()
    message.records.partition = partition
    message.records.batches.add(
        base_offset=base_offset, append_time_ms=5, batch=batch.pack(encoded, len(values))
    )
    return message


def started(*ranges: tuple[int, int], heartbeat_ms: int = 60_000) -> consume.ConsumeResponse:
    message = consume.ConsumeResponse()
    message.started.topic_id, message.started.heartbeat_interval_ms = TOPIC_ID, heartbeat_ms
    for partition, (start, end) in enumerate(ranges):
        message.started.positions.add(partition=partition, next_offset=start, end_offset=end)
    return message


class Broker:
    def __init__(self, streams_max: int = 256) -> None:
        self.is_ready = True
        self.token: str | None = None
        self.calls: list[Message] = []
        # For the next unary calls, but probes.
        self.failures: deque[Status] = deque()
        # For the next appends: a refusal, "drop" (write it, then break the stream), "mute" (no answer)
        # or "end" (ack it, then end the stream).
        self.faults: deque[Status | str | None] = deque()
        self.logs: dict[int, list[LogRecord]] = defaultdict(list)
        self.sessions: dict[tuple[int, int], list[int]] = defaultdict(list)
        # For the next consume and watch streams. After its script, a stream is silent.
        self.scripts: deque[Sequence[Message]] = deque()
        self.queue: deque[LogRecord] = deque()
        self.member_messages: list[subscribe.SubscribeRequest] = []
        # For the start of each member's stream.
        self.overrides: list[SettingOverride] = []
        self.throttles: list[GroupThrottle] = []
        self.has_credit = threading.Event()
        self.heartbeat_ms = 4000
        self.has_heartbeat = threading.Event()
        self.has_left = False
        self.partition_count = 2
        self.window = 8
        self.topic_id = TOPIC_ID
        self.retention_ms = 3_600_000
        self.append_count = 0
        # Each comes before the next ack.
        self.updates: deque[produce.ProduceUpdate] = deque()
        self._lock = threading.Lock()
        self._threads = ThreadPoolExecutor(16)
        options = [("grpc.so_reuseport", 0), ("grpc.max_concurrent_streams", streams_max)]
        # Otherwise the keepalive of a client ends its idle streams.
        options.append(("grpc.http2.max_ping_strikes", 0))
        self._server = grpc.server(self._threads, options=options)
        unary = grpc.unary_unary_rpc_method_handler
        stream = grpc.unary_stream_rpc_method_handler
        duplex = grpc.stream_stream_rpc_method_handler
        self._add("ClusterService/GetStatus", unary, self._status, cluster.GetStatusRequest)
        self._add("TopicService/ListTopics", unary, self._list, topics.ListTopicsRequest)
        self._add("TopicService/DeleteTopic", unary, self._delete, topics.DeleteTopicRequest)
        self._add("TopicService/GetTopic", unary, self._get, topics.GetTopicRequest)
        self._add("ProduceService/Produce", unary, self._produce_once, produce.ProduceRequest)
        self._add("ProduceService/ProduceStream", duplex, self._produce, produce.ProduceStreamRequest)
        self._add("ConsumeService/Subscribe", duplex, self._subscribe, subscribe.SubscribeRequest)
        self._add("ConsumeService/Consume", stream, self._play, consume.ConsumeRequest)
        self._add("ClusterService/WatchCluster", stream, self._play, cluster.WatchClusterRequest)
        self._add("GroupService/ListGroups", unary, self._list_groups, groups.ListGroupsRequest)
        self._add("GroupService/ListDeadLetters", unary, self._list_letters, letters.ListDeadLettersRequest)
        self._add("GroupService/RetryDeadLetters", unary, self._retry, letters.RetryDeadLettersRequest)
        self._add("GroupService/CreateGroup", unary, self._delete, groups.CreateGroupRequest)
        # As an older node, it confirms no schema and no filter.
        self._add("TopicService/CreateTopic", unary, self._delete, topics.CreateTopicRequest)
        self._add("GroupService/UpdateGroup", unary, self._delete, groups.UpdateGroupRequest)
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"

    def __enter__(self) -> "Broker":
        self._server.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.stop(None).wait()
        self._threads.shutdown()

    def values(self, partition: int = 0) -> list[bytes]:
        return [record.value for record in self.logs[partition]]

    def actions(self) -> list[int]:
        return [it.action for message in self.member_messages for it in message.settle.settlements]

    def _add(self, path: str, kind: Callable[..., Any], method: object, request: type[Message]) -> None:
        service, name = path.split("/")
        handler = kind(method, request.FromString, lambda message: message.SerializeToString())
        self._server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler(f"kelda.v1.{service}", {name: handler})]
        )

    def _abort(self, context: grpc.ServicerContext, error: Status) -> None:
        context.set_trailing_metadata((("grpc-status-details-bin", error.SerializeToString()),))
        context.abort(errors.KeldaError.from_status(error).code, error.message)

    def _admit(self, request: Message, context: grpc.ServicerContext) -> None:
        self.calls.append(request)
        if self.token and ("authorization", f"Bearer {self.token}") not in context.invocation_metadata():
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "wrong token")
        if self.failures:
            self._abort(context, self.failures.popleft())

    def _status(self, _request: Message, _context: grpc.ServicerContext) -> Message:
        return cluster.GetStatusResponse(ready=self.is_ready)

    def _list(self, request: topics.ListTopicsRequest, context: grpc.ServicerContext) -> Message:
        self._admit(request, context)
        page = topics.ListTopicsResponse(
            next_page_token="b" if request.prefix and not request.page_token else ""
        )
        page.topics.add(name=request.page_token or "a")
        return page

    def _list_groups(self, request: groups.ListGroupsRequest, _context: grpc.ServicerContext) -> Message:
        page = groups.ListGroupsResponse(next_page_token="" if request.page_token else "b")
        page.groups.add(name=request.page_token or "a")
        return page

    def _list_letters(
        self, request: letters.ListDeadLettersRequest, _context: grpc.ServicerContext
    ) -> Message:
        page = letters.ListDeadLettersResponse(next_offset=None if request.start_offset else 5)
        page.dead_letters.add(offset=request.start_offset)
        return page

    def _retry(self, request: letters.RetryDeadLettersRequest, context: grpc.ServicerContext) -> Message:
        self._admit(request, context)
        following = None if request.start_offset else 5
        return letters.RetryDeadLettersResponse(
            retried_count=2, next_offset=following, end_offset=9, topic_id=TOPIC_ID
        )

    def _delete(self, request: Message, context: grpc.ServicerContext) -> Message:
        self._admit(request, context)
        return topics.DeleteTopicResponse()

    def _get(self, request: Message, context: grpc.ServicerContext) -> Message:
        self._admit(request, context)
        response = topics.GetTopicResponse()
        response.topic.config.retention_ms = self.retention_ms
        return response

    def _produce_once(self, request: produce.ProduceRequest, context: grpc.ServicerContext) -> Message:
        """The records take turns on the partitions."""
        self._admit(request, context)
        response, count = produce.ProduceResponse(), len(request.record_set.records)
        for partition in range(min(count, self.partition_count)):
            indexes = range(partition, count, self.partition_count)
            share = response.partitions.add(partition=partition, base_offset=10, record_count=len(indexes))
            share.record_indexes.extend(indexes if count > 1 else ())
        return response

    def _produce(
        self, requests: Iterator[produce.ProduceStreamRequest], context: grpc.ServicerContext
    ) -> Iterator[Message]:
        hello = next(requests).hello
        self._admit(hello, context)
        if hello.HasField("topic_id") and hello.topic_id != self.topic_id:
            self._abort(context, status(errors.TopicReplacedError))
        welcome = produce.ProduceWelcome(
            window=self.window, limits=LIMITS, partition_count=self.partition_count, topic_id=self.topic_id
        )
        yield produce.ProduceStreamResponse(welcome=welcome)
        for request in requests:
            # The thread of a cancelled stream may still run.
            with self._lock:
                fault = self.faults.popleft() if self.faults else None
                if fault == "mute":
                    continue
                if isinstance(fault, Status):
                    ack = produce.ProduceAck(error=fault)
                else:
                    ack = self._append(hello, request.append)
            if fault == "drop":
                context.abort(grpc.StatusCode.UNAVAILABLE, "dropped")
            if self.updates and hello.with_updates:
                yield produce.ProduceStreamResponse(update=self.updates.popleft())
            ack.correlation_id = request.append.correlation_id
            yield produce.ProduceStreamResponse(ack=ack)
            if fault == "end":
                return

    def _append(self, hello: produce.ProduceHello, append: produce.ProduceAppend) -> produce.ProduceAck:
        offsets, log = self.sessions[hello.session_epoch, append.partition], self.logs[append.partition]
        packed = append.batch
        self.append_count += 1
        if len(packed.records) > LIMITS.batch_bytes_max or packed.record_count > LIMITS.batch_records_max:
            return produce.ProduceAck(error=status(errors.BatchTooLargeError))
        if append.sequence > len(offsets):
            return produce.ProduceAck(error=status(errors.SequenceOutOfOrderError))
        if append.sequence == len(offsets):
            refusal = produce.ProduceAck(error=status(errors.InvalidRecordError))
            for index, record in enumerate(batch.unpack(packed)):
                # So few, that a batch needs several rounds.
                if record.value.startswith(b"invalid") and len(refusal.invalid_records) < 2:
                    refusal.invalid_records.add(
                        record_index=index, field="f", rule="r", cause=record.value.decode()
                    )
            if refusal.invalid_records:
                return refusal
            offsets.append(len(log))
            log.extend(batch.unpack(append.batch))
        ack = produce.ProduceAck()
        ack.ok.partitions.add(
            partition=append.partition,
            base_offset=offsets[append.sequence],
            record_count=append.batch.record_count,
        )
        return ack

    def _play(self, request: Message, context: grpc.ServicerContext) -> Iterator[Message]:
        self._admit(request, context)
        ended = threading.Event()
        is_active = context.add_callback(ended.set)
        for step in self.scripts.popleft():
            if isinstance(step, Status):
                self._abort(context, step)
            yield step
        if is_active:
            ended.wait()

    def _subscribe(
        self, requests: Iterator[subscribe.SubscribeRequest], context: grpc.ServicerContext
    ) -> Iterator[Message]:
        hello = next(requests).hello
        self._admit(hello, context)
        welcome = subscribe.SubscribeWelcome(
            resume_token="token",
            resumed=bool(hello.resume_token),
            heartbeat_interval_ms=self.heartbeat_ms,
            silence_ms_max=600_000,
            overrides=self.overrides,
        )
        yield subscribe.SubscribeResponse(welcome=welcome)
        yield from (subscribe.SubscribeResponse(throttled=it) for it in self.throttles)
        for request in requests:
            self.member_messages.append(request)
            if request.HasField("heartbeat"):
                self.has_heartbeat.set()
            if request.HasField("settle"):
                if self.faults and self.faults.popleft():
                    context.abort(grpc.StatusCode.UNAVAILABLE, "dropped")
                confirm = subscribe.SubscribeConfirm(correlation_id=request.settle.correlation_id)
                yield subscribe.SubscribeResponse(confirm=confirm)
            for _ in range(min(request.credit.records, len(self.queue))):
                offset = len(self.logs[0])
                self.logs[0].append(self.queue.popleft())
                message = subscribe.SubscribeResponse()
                lease = message.records
                lease.topic, lease.lease_id, lease.lease_left_ms, lease.credit.records = (
                    "t",
                    offset + 1,
                    600_000,
                    1,
                )
                lease.records.append(
                    ConsumedRecord(offset=offset, record=self.logs[0][offset], delivery_count=1)
                )
                yield message
            # After the queue was read, so that a test can add records for the next member.
            if request.HasField("credit"):
                self.has_credit.set()
        self.has_left = True
