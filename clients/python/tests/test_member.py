import asyncio
from time import monotonic
from typing import Any

import pytest
from broker import Broker, status, until

import kelda
from kelda import errors
from kelda.v1.group_pb2 import SETTLE_ACTION_ACK, SETTLE_ACTION_NACK, SETTLE_ACTION_RELEASE
from kelda.v1.record_pb2 import LogRecord
from kelda.v1.subscribe_pb2 import SubscribeHello


@pytest.fixture(autouse=True)
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    # A busy machine could miss the real timeouts.
    monkeypatch.setattr("kelda._member.member._LEAVE_TIMEOUT", 60)
    monkeypatch.setattr("kelda._member.member._ABORT_TIMEOUT", 60)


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
    assert (broker.actions(), broker.has_left) == ([SETTLE_ACTION_RELEASE], True)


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
        for module in "_member.member", "_member.link", "_net.wakeup", "_net.transport", "_net.stream":
            monkeypatch.setattr(f"kelda.{module}.monotonic", lambda: monotonic() + 3600)
        member.stop()

    broker.queue.append(LogRecord())
    async with client.member(handle, group="g", topics="t", mode="queue") as member:
        await member.wait()
    assert (len(broker.calls), broker.actions()) == (2, [SETTLE_ACTION_ACK])


async def cut_off(broker: Broker, client: kelda.Client, **options: Any) -> kelda.Member:
    """Returns an idle member whose stream breaks, and whose next hellos are refused."""
    member = await client.member(lambda _: asyncio.sleep(0), group="g", topics="t", mode="queue", **options)
    await until(broker.has_credit.is_set)
    broker.failures.extend([status(errors.NotReadyError)] * 10_000)
    member._link.silence._limit = 0
    member._wakeup.set()
    return member


async def test_a_member_outlasts_the_timeout_of_its_client_and_keeps_its_topics(
    broker: Broker, client: kelda.Client, caplog: pytest.LogCaptureFixture
) -> None:
    await cut_off(broker, client)
    client._transport.timeout = 0.001
    await until(lambda: "keeps reconnecting" in caplog.text)
    broker.queue.append(LogRecord())
    broker.failures.clear()
    await until(broker.actions)
    hello = broker.calls[-1]
    assert isinstance(hello, SubscribeHello)
    assert hello.topics.names == ["t"]


async def test_a_refused_member_does_not_take_the_topics_of_others(
    broker: Broker, client: kelda.Client
) -> None:
    member = await cut_off(broker, client)
    broker.failures.clear()
    broker.failures.extend([status(errors.UnknownTopicError)] * 2)
    with pytest.raises(errors.UnknownTopicError):
        await member.wait()
    assert all(it.topics.names == ["t"] for it in broker.calls if isinstance(it, SubscribeHello))


async def test_a_member_ends_at_its_reconnect_timeout(
    broker: Broker, client: kelda.Client, caplog: pytest.LogCaptureFixture
) -> None:
    await cut_off(broker, client, reconnect_timeout=0.01)
    await until(lambda: "has ended" in caplog.text)
    with pytest.raises((errors.NotReadyError, errors.TimedOutError)):
        await client.close()


async def test_a_member_that_is_stopped_while_it_reconnects_leaves(
    broker: Broker, client: kelda.Client
) -> None:
    member = await cut_off(broker, client)
    await until(lambda: len(broker.calls) > 1)
    member.stop()
    broker.failures.clear()
    await member.wait()
    assert (broker.has_left, member._link.silence_max) == (True, 600)


async def test_a_close_does_not_wait_for_the_end_of_an_outage(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("kelda._member.member._LEAVE_TIMEOUT", 0)
    await (await cut_off(broker, client)).close()
    assert "could not leave" in caplog.text


@pytest.mark.parametrize(
    ("stopper", "action"), [("program", SETTLE_ACTION_RELEASE), ("handler", SETTLE_ACTION_NACK)]
)
async def test_only_a_failure_because_of_a_stop_costs_no_attempt(
    broker: Broker, client: kelda.Client, stopper: str, action: int
) -> None:
    running = asyncio.Event()

    async def handle(_: kelda.Record) -> None:
        running.set()
        if stopper == "handler":
            member.stop()
        await kelda.stop_signal().wait()
        raise InterruptedError

    broker.queue.append(LogRecord())
    async with client.member(handle, group="g", topics="t", mode="queue") as member:
        await running.wait()
    assert broker.actions() == [action]


@pytest.mark.parametrize(
    ("options", "revoke_ms", "limit"),
    [
        ({}, 300_000, 3600),
        ({"processing_timeout": 60}, 60_000, 60),
        ({"processing_timeout": 3601}, 0, 3601),
        ({"processing_timeout": 60, "revoke_timeout": 5, "extension_limit": 7}, 5000, 7),
    ],
)
def test_the_limits_of_a_handler_follow_the_processing_timeout(
    options: Any, revoke_ms: int, limit: int
) -> None:
    session = kelda.Client().member(lambda _: asyncio.sleep(0), group="g", topics="t", **options)._session
    assert (session.hello.revoke_timeout_ms, session.work._settings.extension_limit) == (revoke_ms, limit)
