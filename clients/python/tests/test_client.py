import asyncio
import math
import socket
from pathlib import Path
from time import monotonic
from types import SimpleNamespace

import pytest
from broker import TOPIC_ID, Broker, started, status
from grpc import StatusCode

import kelda
from kelda import errors
from kelda.v1.cluster_service_pb2 import ClusterHeartbeat, ClusterUpdate, WatchClusterResponse
from kelda.v1.dead_letter_pb2 import RetryDeadLettersRequest
from kelda.v1.record_pb2 import LogRecord


async def test_a_list_follows_pages_across_retries(broker: Broker, client: kelda.Client) -> None:
    broker.failures.extend([status(errors.NoLeaderError), status(errors.UnavailableError)])
    assert [topic.name for topic in await client.admin.list_topics("paged")] == ["a", "b"]


async def test_consumer_groups_and_dead_letters_have_second_pages(client: kelda.Client) -> None:
    assert [group.name for group in await client.admin.list_groups()] == ["a", "b"]
    assert [letter.offset async for letter in client.admin.list_dead_letters("g")] == [0, 5]


async def test_a_watch_joins_parts_and_starts_over_after_a_break(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kelda._watch._SILENCE_MAX", 600)

    def message(event: str, *names: str, more: bool = False) -> WatchClusterResponse:
        update = ClusterUpdate(removed_topics=names, more=more)
        return WatchClusterResponse(state=update) if event == "state" else WatchClusterResponse(change=update)

    heartbeat, change = WatchClusterResponse(heartbeat=ClusterHeartbeat()), message("change", "c")
    broker.scripts.append([message("state", "lost", more=True), status(errors.NotReadyError)])
    broker.scripts.append([message("state", "a", more=True), message("state", "b"), heartbeat, change])
    watch = client.admin.watch_cluster()
    assert [await anext(watch), await anext(watch)] == [message("state", "a", "b"), change]
    await client.close()
    with pytest.raises(errors.ClosedError):
        await anext(watch)


async def test_a_retry_delay_beyond_the_deadline_fails_at_once(broker: Broker, client: kelda.Client) -> None:
    broker.failures.append(status(errors.QuotaExceededError, retry_after=3600))
    with pytest.raises(errors.QuotaExceededError):
        await client.admin.list_topics()


async def test_a_delete_is_repeated_only_if_it_had_no_effect(broker: Broker, client: kelda.Client) -> None:
    broker.failures.extend([status(errors.NotReadyError), status(errors.ChangeUnknownError)])
    with pytest.raises(errors.ChangeUnknownError):
        await client.admin.delete_topic("t")
    assert len(broker.calls) == 2


async def test_calls_spread_over_the_nodes_that_can_serve(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    # On a busy machine, a good node could miss the real timeout.
    monkeypatch.setattr("kelda._net.nodes._PROBE_TIMEOUT", 60)
    with Broker() as second, Broker() as starting, socket.create_server(("127.0.0.1", 0)) as silent:
        starting.is_ready = False
        addresses = [f"127.0.0.1:{silent.getsockname()[1]}", starting.address, broker.address, second.address]
        async with kelda.Client(addresses) as client:
            await client.admin.delete_topic("t")
            while not (broker.calls and second.calls):
                await client.admin.list_topics()
        assert not starting.calls


async def test_nodes_that_are_too_slow_for_a_probe_are_still_tried(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kelda._net.nodes._PROBE_TIMEOUT", -1)
    async with kelda.Client([broker.address] * 2) as client:
        assert await client.admin.list_topics()


async def test_a_call_with_one_chance_succeeds_if_all_nodes_are_slow(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kelda._net.nodes._PROBE_TIMEOUT", -1)
    async with kelda.Client([broker.address] * 2, timeout=30) as client:
        await client.admin.delete_topic("t")


async def test_an_endless_timeout_works(broker: Broker) -> None:
    async with kelda.Client(broker.address, timeout=math.inf) as client:
        assert await client.admin.list_topics()


async def test_more_streams_than_a_connection_takes_open_another() -> None:
    with Broker(streams_max=2) as broker:
        async with kelda.Client(broker.address) as client:
            for _ in range(3):
                await client.producer("t")
            assert await client.admin.list_topics()


async def test_a_new_token_is_tried_and_a_wrong_one_is_final(broker: Broker, tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("old\n")
    async with kelda.Client(broker.address, token_file=file) as client:
        broker.token = "new"
        with pytest.raises(kelda.KeldaError) as raised:
            await client.admin.list_topics()
        assert (raised.value.code, len(broker.calls)) == (StatusCode.UNAUTHENTICATED, 1)
        file.write_text("new\n")
        await client.admin.delete_topic("t")


@pytest.mark.parametrize(
    "servers", ["", "localhost", "ftp://host:1", "http://host", "host:1/path", "::1:8080", " ,", "a:1,b"]
)
def test_an_address_needs_a_host_and_a_port(servers: str) -> None:
    with pytest.raises(errors.InvalidArgumentError):
        kelda.Client(servers)


async def test_a_close_ends_everything(broker: Broker) -> None:
    before = asyncio.all_tasks()
    broker.scripts.append([started((0, 0))])
    async with kelda.Client(broker.address) as client:
        producer = await client.producer("t", linger=100)
        await producer.send(b"a", partition=0)
        reading = asyncio.ensure_future(anext(await client.reader("t", follow=True), None))
        await client.member(lambda _: asyncio.sleep(0), group="g", topics="t", mode="queue")
    assert await reading is None
    assert (broker.values(), broker.has_left) == ([b"a"], True)
    if rest := asyncio.all_tasks() - before:
        assert not (await asyncio.wait(rest, timeout=60))[1]
    with pytest.raises(errors.ClosedError):
        await client.admin.list_topics()


async def test_a_close_flushes_a_producer_that_a_handler_opens_meanwhile(broker: Broker) -> None:
    running, closing = asyncio.Event(), asyncio.Event()

    async def handle(_: kelda.Record) -> None:
        running.set()
        await closing.wait()
        producer = await client.producer("t", linger=100)
        await producer.send(b"a", partition=1)

    broker.queue.append(LogRecord())
    async with kelda.Client(broker.address) as client:
        await client.member(handle, group="g", topics="t", mode="queue")
        await running.wait()
        closing.set()
    assert broker.values(1) == [b"a"]


async def test_a_close_stops_all_members_before_it_waits_for_one(broker: Broker) -> None:
    running = asyncio.Event()

    async def handle(_: kelda.Record) -> None:
        running.set()
        await older.wait()

    async with kelda.Client(broker.address) as client:
        older = await client.member(lambda _: asyncio.sleep(0), group="old", topics="t", mode="queue")
        await asyncio.to_thread(broker.has_credit.wait)
        broker.queue.append(LogRecord())
        await client.member(handle, group="new", topics="t", mode="queue")
        await running.wait()


@pytest.mark.parametrize("kind", ["producer", "reader", "member"])
async def test_a_close_during_the_opening_holds(broker: Broker, client: kelda.Client, kind: str) -> None:
    broker.scripts.append([started((0, 0))])
    member = client.member(lambda _: asyncio.sleep(0), group="g", topics="t")
    resource = {"producer": client.producer("t"), "reader": client.reader("t"), "member": member}[kind]
    opening = asyncio.ensure_future(resource)
    await asyncio.sleep(0)
    await resource.close()
    with pytest.raises(errors.ClosedError):
        await opening


def test_an_empty_ca_file_does_not_trust_the_default_roots(tmp_path: Path) -> None:
    (file := tmp_path / "ca.pem").touch()
    with pytest.raises(errors.InvalidArgumentError):
        kelda.Client(tls=kelda.Tls(ca_file=file))


def test_the_error_of_a_bad_token_file_does_not_hold_the_token(tmp_path: Path) -> None:
    (file := tmp_path / "token").write_bytes(b"secret\xff")
    with pytest.raises(errors.InvalidArgumentError) as raised:
        kelda.Client(token_file=file)
    assert "secret" not in repr(raised.value)


async def test_an_answer_that_cannot_be_decoded_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    for method in "_status", "_list":
        monkeypatch.setattr(Broker, method, lambda *_: SimpleNamespace(SerializeToString=lambda: b"\xff"))
    with Broker() as broker:
        async with kelda.Client([broker.address] * 2) as client:
            with pytest.raises(kelda.KeldaError, match="protocol"):
                await client.admin.list_topics()
            await (await client._transport.nodes.pick(monotonic() + 60)).start_probe()


async def test_a_retry_of_dead_letters_keeps_its_end_and_its_topic(
    broker: Broker, client: kelda.Client
) -> None:
    assert await client.admin.retry_dead_letters("g") == 4
    assert broker.calls[-1] == RetryDeadLettersRequest(
        group="g", records_per_second=1000, start_offset=5, end_offset=9, topic_id=TOPIC_ID
    )
