"""Declared topics and consumer groups."""

import asyncio

import grpc
import pytest
from broker import Broker, status, until
from google.rpc.status_pb2 import Status

import kelda
from kelda import errors
from kelda.v1 import group_pb2
from kelda.v1.group_service_pb2 import CreateGroupRequest, UpdateGroupRequest
from kelda.v1.record_pb2 import Header, LogRecord
from kelda.v1.subscribe_pb2 import SubscribeHello

LOST = status(errors.UnavailableError)


async def ignore(_record: kelda.Record) -> None:
    pass


def test_a_creation_sends_only_what_is_given(broker: Broker) -> None:
    rest = group_pb2.QueueConfig(lease_ms=1, window_records=5)
    with kelda.sync.Client(broker.address) as client:
        client.admin.create_group("g", "t")
        client.admin.create_group("g", prefix="t.", mode="queue-by-key", filter="", lease=2.5, config=rest)
    plain, full = (it for it in broker.calls if isinstance(it, CreateGroupRequest))
    assert [it.name for it, _ in plain.ListFields()] == ["group", "topics", "start"]
    assert (full.topics.prefix, full.mode) == ("t.", group_pb2.GROUP_MODE_QUEUE_BY_KEY)
    assert full.HasField("filter")
    assert (full.config, rest.lease_ms) == (group_pb2.QueueConfig(lease_ms=2500, window_records=5), 1)


async def test_a_creation_is_repeated_only_unless_it_exists(broker: Broker, client: kelda.Client) -> None:
    broker.failures.extend([LOST, LOST])
    with pytest.raises(errors.UnavailableError):
        await client.admin.create_group("g", "t")
    await client.admin.create_group("g", "t", if_not_exists=True)
    assert len(broker.calls) == 3


async def test_an_older_node_returns_a_topic_that_exists(broker: Broker, client: kelda.Client) -> None:
    exists = status(errors.TopicExistsError)
    broker.failures.extend([exists, LOST, exists])
    with pytest.raises(errors.TopicExistsError):
        await client.admin.create_topic("t")
    topic = await client.admin.create_topic("t", schema=Header, if_not_exists=True)
    assert topic.config.retention_ms == broker.retention_ms


async def test_an_older_node_never_gets_an_update_that_is_only_to_be_checked(
    broker: Broker, client: kelda.Client
) -> None:
    update = UpdateGroupRequest(group="g", validate_only=True)
    broker.failures.append(Status(code=grpc.StatusCode.UNIMPLEMENTED.value[0]))
    with pytest.raises(kelda.KeldaError) as raised:
        await client.admin.update_group(update)
    assert (raised.value.code, len(broker.calls)) == (grpc.StatusCode.UNIMPLEMENTED, 1)
    broker.failures.append(status(errors.PermissionDeniedError))
    await client.admin.update_group(update)
    assert broker.calls[-1] == update


async def test_a_member_may_leave_its_topics_to_the_consumer_group(
    broker: Broker, client: kelda.Client
) -> None:
    async with client.member(ignore, group="g"):
        hello = broker.calls[0]
    assert isinstance(hello, SubscribeHello)
    assert not hello.HasField("topics")


async def test_a_member_tells_of_each_override_and_of_a_stall_once(
    broker: Broker, client: kelda.Client, caplog: pytest.LogCaptureFixture
) -> None:
    broker.overrides.append(group_pb2.SettingOverride(setting="filter", requested="value\r>\n1"))
    for stall in (group_pb2.STALL_REASON_UNSPECIFIED, group_pb2.STALL_REASON_FILTER):
        reason = group_pb2.THROTTLE_REASON_UNAVAILABLE
        broker.throttles.append(group_pb2.GroupThrottle(reason=reason, stall=stall, message="no field"))
    broker.queue.append(LogRecord(value=b"a"))
    broker.faults.append("drop")
    async with client.member(
        ignore, group="g", topics="t", mode="queue", filter="value > 1", follow_declared_filter=True
    ):
        await asyncio.wait_for(until(lambda: len(broker.actions()) == 2), 60)
    hellos = [it for it in broker.calls if isinstance(it, SubscribeHello)]
    assert [(it.follow_declared_filter, it.HasField("config")) for it in hellos] == [(True, False)] * 2
    assert caplog.messages == [
        "consumer group g has declared filter = (none), which holds; this member asked for value > 1",
        "consumer group g: no field",
        "consumer group g is stalled: no field",
    ]
