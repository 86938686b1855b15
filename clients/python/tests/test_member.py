import asyncio
from time import monotonic

import pytest
from broker import Broker, status

import kelda
from kelda import errors
from kelda.v1.group_pb2 import SETTLE_ACTION_ACK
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


@pytest.mark.parametrize("closed", ["member", "client"])
async def test_a_handler_may_close_its_member_or_client(
    broker: Broker, client: kelda.Client, closed: str
) -> None:
    async def handle(_: kelda.Record) -> None:
        # Also from a task of its own, as `wait_for` makes one.
        await asyncio.create_task(member.close() if closed == "member" else client.close())
        with pytest.raises(RuntimeError):
            await member.wait()
        await producer.send(b"last", partition=1)

    broker.queue.extend([LogRecord()] * 2)
    producer = await client.producer("t", linger=100)
    member = await client.member(handle, group="g", topics="t", mode="queue", prefetch=1)
    await member.wait()
    assert member not in client._open
    await client.close()
    assert (broker.actions().count(SETTLE_ACTION_ACK), broker.values(1)) == (1, [b"last"])
    assert broker.has_left


async def test_an_idle_member_sends_heartbeats(broker: Broker, client: kelda.Client) -> None:
    broker.heartbeat_ms = 20
    async with client.member(lambda _: asyncio.sleep(0), group="g", topics="t"):
        assert await asyncio.to_thread(broker.has_heartbeat.wait, 60)


async def test_a_member_that_was_frozen_gives_its_stream_up(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def handle(_: kelda.Record) -> None:
        monkeypatch.setattr("kelda._member.member.monotonic", lambda: monotonic() + 3600)
        member.stop()

    broker.queue.append(LogRecord())
    async with client.member(handle, group="g", topics="t", mode="queue") as member:
        await member.wait()
    assert (len(broker.calls), broker.actions()) == (2, [SETTLE_ACTION_ACK])
