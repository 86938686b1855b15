import asyncio

import grpc
import pytest
from broker import Broker, status, until
from google.protobuf.message import Message

import kelda
from kelda import errors
from kelda.v1 import group_service_pb2 as groups
from kelda.v1 import topic_service_pb2 as topics
from kelda.v1.group_pb2 import GroupTopics


@pytest.mark.parametrize("named", [["orders", "ordrs"], None])
async def test_a_member_names_the_missing_topics_of_its_own_or_of_its_consumer_group(
    named: list[str] | None, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def get(broker: Broker, request: topics.GetTopicRequest, context: grpc.ServicerContext) -> Message:
        if request.name != "orders":
            broker._abort(context, status(errors.UnknownTopicError))
        return topics.GetTopicResponse()

    def describe(*_: object) -> Message:
        declared = GroupTopics(names=["orders", "ordrs"], prefix="eu-")
        return groups.DescribeGroupResponse(group=groups.ConsumerGroup(topics=declared))

    monkeypatch.setattr("kelda._member.topics._FIRST_PAUSE", 0)
    monkeypatch.setattr(Broker, "_get", get)
    monkeypatch.setattr(Broker, "_list", lambda *_: topics.ListTopicsResponse())
    broker = Broker()
    unary = grpc.unary_unary_rpc_method_handler
    broker._add("GroupService/DescribeGroup", unary, describe, groups.DescribeGroupRequest)
    expected = ["the topic ordrs", *([] if named else ["topics with the prefix eu-"])]
    with broker:
        async with kelda.Client(broker.address) as client:
            await client.member(lambda _: asyncio.sleep(0), group="g", topics=named)
            await until(lambda: len(caplog.messages) >= len(expected))
    assert [it.partition(" waits for ")[2].partition(",")[0] for it in caplog.messages] == expected
