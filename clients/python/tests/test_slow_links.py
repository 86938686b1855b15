"""The parts behind the scenarios `slow-link-*` of the conformance suite."""

import asyncio
import math
from time import monotonic
from unittest.mock import Mock

import pytest
from broker import Broker, until

import kelda
from kelda._member.backlog import Backlog
from kelda._member.credit import Credits
from kelda._net import traffic
from kelda._net.silence import Default, Patience, Silence, within
from kelda._net.traffic import Traffic
from kelda._net.window import BYTES_MIN, Window
from kelda._producer.throughput import Throughput
from kelda.v1.group_pb2 import Credit


@pytest.fixture
def unused() -> Traffic:
    return Traffic("none:1", Mock())


async def test_grpc_counts_the_pings_of_a_connection_that_has_calls(
    broker: Broker, client: kelda.Client
) -> None:
    await client.admin.list_topics()
    await until(lambda: not traffic.count_pings(broker.address))
    async with client.producer("t"):
        await until(lambda: any(traffic.count_pings(broker.address).values()))


@pytest.mark.parametrize(
    ("pings", "is_probe_quick", "expected"),
    [
        pytest.param([0, 0, 0, 0, 0, 0], False, "___***", id="a slow link"),
        pytest.param([0, 0, 0, 0, 0, 0], True, "______", id="the heartbeats of other streams"),
        pytest.param([0, 0, 1, 1, 1, 2], False, "______", id="only answers to pings"),
    ],
)
def test_a_link_is_at_work_while_it_needs_no_ping_and_holds_a_probe_up(
    pings: list[int], is_probe_quick: bool, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    probe = Mock(add_done_callback=lambda end: is_probe_quick and end(None))
    watch, seen = Traffic("none:1", lambda: probe), ""
    for second, count in enumerate(pings):
        monkeypatch.setattr(traffic, "monotonic", lambda now=second: now)
        monkeypatch.setattr(traffic, "count_pings", lambda _, count=count: {"connection": count})
        seen += "*" if watch.is_moving() else "_"
    assert seen == expected
    # This process was frozen.
    monkeypatch.setattr(traffic, "monotonic", lambda: 60)
    assert not watch.is_moving()


@pytest.mark.parametrize(("is_moving", "end"), [(False, 6), (True, 105)])
def test_bytes_extend_a_wait_within_a_limit(
    is_moving: bool, end: int, unused: Traffic, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Traffic, "is_moving", lambda _: is_moving)
    silence = Silence(unused, 6, 0)
    assert next(now for now in range(1000) if silence.is_over(now)) == end


def test_a_timeout_doubles_the_next_limit_until_messages_are_quick_again(unused: Traffic) -> None:
    patience = Patience()
    assert Silence(unused, 6, 0, patience).is_over(6)
    silence = Silence(unused, 6, 6, patience)
    assert not silence.is_over(17)
    silence.heard(17)
    assert [patience.factor(now) for now in (70, 80)] == [2, 1]


async def test_only_a_default_timeout_counts_from_the_last_progress() -> None:
    def progressed_at() -> float:
        done.set()
        return monotonic() + 60

    done = asyncio.Event()
    with pytest.raises(TimeoutError):
        await within(done.wait(), 0.0, progressed_at)
    assert await within(done.wait(), Default(0), progressed_at)
    with pytest.raises(TimeoutError):
        await within(asyncio.Event().wait(), Default(0), lambda: -math.inf)


@pytest.mark.parametrize("rate", [32_000, 1_000_000, 100_000_000])
def test_the_window_holds_a_few_seconds_of_its_link(rate: int) -> None:
    window, size = Window(), 512 << 10
    for count in range(40 * rate // size):
        window.note(size, count * size / rate)
    assert 3 < window.bytes / rate < 5


def test_a_member_asks_for_more_bytes_only_when_they_arrive_quickly() -> None:
    def grants(seconds: float) -> list[int]:
        account, sizes = Credits(16 << 20), []
        for count in range(12):
            credit = account.due(Backlog(), 1, 1000)
            assert credit is not None
            account.grant(credit)
            account.spend(Credit(records=100, bytes=credit.bytes), count * seconds)
            sizes.append(credit.bytes)
        return sizes

    assert set(grants(5)) == {BYTES_MIN}
    assert grants(0.001)[-1] == 16 << 20


def test_after_a_cut_a_batch_goes_alone_and_batches_are_small_until_a_stream_carries_more() -> None:
    throughput = Throughput()
    throughput.ack(800_000, 0)
    throughput.cut()
    throughput.connect()
    assert (throughput.bytes, throughput.batch_bytes) == (1, 200_000)
    assert [throughput.ack(size, 0) for size in (200_000, 3_800_000)] == [False, True]
    assert (throughput.bytes, throughput.batch_bytes) == (3_800_000, 1_000_000)


async def test_pings_wait_longer_after_one_was_lost_behind_a_large_upload(client: kelda.Client) -> None:
    node, timeouts = await client._transport.nodes.pick(math.inf), []
    for text, size in ("ping timeout", 100), ("reset", 1 << 20), ("ping timeout", 1 << 20):
        node.note_failed_upload(kelda.errors.UnavailableError(text), size)
        await client.admin.list_topics()
        timeouts.append(node.traffic.ping_timeout / traffic.PING_TIMEOUT)
    assert timeouts == [1, 1, 2]
