import asyncio

import pytest
from broker import Broker, status

import kelda
from kelda import errors
from kelda.v1.record_pb2 import LogRecord
from kelda.v1.subscribe_pb2 import SubscribeHello


async def test_a_member_resumes_to_get_its_confirm_and_then_leaves(
    broker: Broker, client: kelda.Client
) -> None:
    async def handle(_: kelda.Record) -> None:
        member.stop()

    broker.queue.append(LogRecord(value=b"a"))
    broker.faults.append("drop")
    async with client.member(handle, group="g", topics="t", mode="queue") as member:
        await member.wait()
    first, repeat = [message for message in broker.member_messages if message.HasField("settle")]
    hello = broker.calls[-1]
    assert isinstance(hello, SubscribeHello)
    assert (repeat, hello.resume_token, hello.last_lease_id, broker.has_left) == (first, "token", 1, True)


async def test_a_close_raises_the_final_error_that_nobody_has_seen(
    broker: Broker, client: kelda.Client
) -> None:
    handled = asyncio.Event()

    async def handle(_: kelda.Record) -> None:
        broker.faults.append("drop")
        broker.failures.append(status(errors.MemberFencedError))
        handled.set()

    broker.queue.append(LogRecord())
    member = await client.member(handle, group="g", topics="t", mode="queue")
    await handled.wait()
    with pytest.raises(errors.MemberFencedError):
        await member.close()
    await member.close()


async def test_a_close_cancels_handlers_at_its_deadline(broker: Broker, client: kelda.Client) -> None:
    running, never = asyncio.Event(), asyncio.Future[None]()

    async def handle(_: kelda.Record) -> None:
        running.set()
        await never

    broker.queue.append(LogRecord())
    member = await client.member(handle, group="g", topics="t", mode="queue")
    await running.wait()
    with pytest.raises(errors.TimedOutError):
        await member.close(timeout=0)
    assert never.cancelled()
