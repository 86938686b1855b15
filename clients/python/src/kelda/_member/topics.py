"""Warns of a member that waits for topics which do not exist."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

from kelda._log import logger
from kelda._net.transport import Transport
from kelda.errors import KeldaError, UnknownTopicError
from kelda.v1.group_pb2 import GroupTopics
from kelda.v1.group_service_pb2 import DescribeGroupRequest
from kelda.v1.subscribe_pb2 import SubscribeHello
from kelda.v1.topic_service_pb2 import GetTopicRequest, ListTopicsRequest

# A program may create its topics just after it has started its members.
_FIRST_PAUSE = 5.0
_PAUSE = 300.0


async def warn_of_missing(transport: Transport, hello: SubscribeHello, seen: set[str]) -> None:
    """Runs until it is cancelled. `seen` gains the topics of records, which need no question."""
    await asyncio.sleep(_FIRST_PAUSE)
    while True:
        # An outage has its own warnings.
        with suppress(KeldaError):
            async for missing in _missing(transport, await _topics(transport, hello), seen):
                text = "a member of consumer group %s waits for %s: check the name, or create the topic"
                logger.warning(text, hello.group, missing)
        seen.clear()
        await asyncio.sleep(_PAUSE)


async def _topics(transport: Transport, hello: SubscribeHello) -> GroupTopics:
    if hello.HasField("topics"):
        return hello.topics
    request = DescribeGroupRequest(group=hello.group)
    return (await transport.call(lambda node: node.groups.DescribeGroup, request)).group.topics


async def _missing(transport: Transport, topics: GroupTopics, seen: set[str]) -> AsyncIterator[str]:
    names = [name for name in topics.names if name not in seen]
    calls = (transport.call(lambda node: node.topics.GetTopic, GetTopicRequest(name=it)) for it in names)
    for name, result in zip(names, await asyncio.gather(*calls, return_exceptions=True), strict=True):
        if isinstance(result, UnknownTopicError):
            yield f"the topic {name}, which does not exist"
    if topics.prefix and not any(name.startswith(topics.prefix) for name in seen):
        request = ListTopicsRequest(prefix=topics.prefix, page_size=1)
        page = await transport.call(lambda node: node.topics.ListTopics, request)
        if not (page.topics or page.next_page_token):
            yield f"topics with the prefix {topics.prefix}, which matches none"
