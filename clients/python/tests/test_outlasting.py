"""Producers and readers live until they are closed, and say why they wait."""

import asyncio
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from broker import TOPIC_ID, Broker, records_message, started, status, until

import kelda
from kelda import errors
from kelda._log import Throttle, Wait
from kelda.v1.produce_service_pb2 import ProduceHello
from kelda.v1.record_pb2 import LogRecord

DENIED = status(errors.PermissionDeniedError)


async def refuse(broker: Broker, producer: kelda.Producer) -> None:
    """The broker stores a record without an ack, and refuses the next stream."""
    broker.faults.append("drop")
    broker.failures.append(DENIED)
    with pytest.raises(errors.PermissionDeniedError):
        await (await producer.send(b"unsure", partition=0))


def hellos(broker: Broker) -> list[ProduceHello]:
    return [it for it in broker.calls if isinstance(it, ProduceHello)]


async def test_each_send_after_a_refusal_asks_again_and_reuses_no_sequence(
    broker: Broker, client: kelda.Client, caplog: pytest.LogCaptureFixture
) -> None:
    async with client.producer("t") as producer:
        await refuse(broker, producer)
        broker.failures.append(status(errors.CredentialsRevokedError))
        with pytest.raises(errors.CredentialsRevokedError):
            await producer.send(b"refused", partition=0)
        assert await (await producer.send(b"stored", partition=0)) == (0, 1)
    assert broker.values() == [b"unsure", b"stored"]
    assert "the producer of t is refused" in caplog.text


async def test_sends_that_wait_share_an_attempt_and_keep_their_order(
    broker: Broker, client: kelda.Client
) -> None:
    values = [b"%d" % number for number in range(20)]
    async with client.producer("t") as producer:
        await refuse(broker, producer)
        broker.failures.append(DENIED)
        results = await asyncio.gather(*map(producer.send, values), return_exceptions=True)
        assert {type(it) for it in results} == {errors.PermissionDeniedError}
        assert len(hellos(broker)) == 3
        await asyncio.gather(*(producer.send(value, partition=0) for value in values))
    assert broker.values() == [b"unsure", *values]


async def test_a_refused_producer_buffers_again_in_an_outage(broker: Broker, client: kelda.Client) -> None:
    async with client.producer("t") as producer:
        await refuse(broker, producer)
        broker.failures.append(status(errors.NotReadyError))
        assert await (await producer.send(b"a", partition=1)) == (1, 0)
    assert [it.HasField("topic_id") for it in hellos(broker)[2:]] == [False, True]


async def test_a_close_ends_a_send_that_asks_again(broker: Broker, client: kelda.Client) -> None:
    producer = await client.producer("t")
    await refuse(broker, producer)
    sending = asyncio.create_task(producer.send(b"late"))
    await producer.close()
    with pytest.raises(errors.ClosedError):
        await sending


@pytest.mark.parametrize("fault", ["drop", status(errors.TopicReplacedError)])
def test_only_later_records_reach_a_new_topic_with_fewer_partitions(broker: Broker, fault: str) -> None:
    keys = [b"%d" % number for number in range(10)]
    with kelda.sync.Client(broker.address) as client, client.producer("t") as producer:
        broker.faults.append(fault)
        broker.topic_id, broker.partition_count = TOPIC_ID + 1, 1
        with pytest.raises(errors.TopicReplacedError):
            producer.send(b"old", partition=1).result()
        for key in sorted(keys, key=lambda it: -kelda.batch.partition_for(it, 2)):
            assert producer.send(key, key=key).result().partition == 0
    assert sorted(broker.values()) == keys


async def test_a_session_of_another_principal_is_given_up(broker: Broker, client: kelda.Client) -> None:
    broker.faults.append(status(errors.SessionNotOwnedError))
    async with client.producer("t") as producer:
        with pytest.raises(errors.SessionNotOwnedError):
            await (await producer.send(b"a"))
        await (await producer.send(b"b"))
    assert len({it.session_id for it in hellos(broker)}) == 2


async def test_a_following_reader_waits_beyond_the_default_timeout(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    broker.scripts.append([started((0, 0)), status(errors.NotReadyError)])
    broker.scripts.append([started((0, 1)), records_message(0, 0, b"a")])
    async with client.reader("t", follow=True) as reader:
        monkeypatch.setattr("kelda._log._QUIET_WAIT", 0)
        monkeypatch.setattr(client._transport, "timeout", 0.001)
        broker.failures.append(status(errors.NoLeaderError))
        assert (await anext(reader)).value == b"a"
    assert "the reader of t waits, and keeps trying: scripted" in caplog.text


@pytest.mark.parametrize("follow", [True, False])
async def test_a_timeout_that_is_set_holds_and_so_does_the_default_without_follow(
    broker: Broker, follow: bool
) -> None:
    broker.scripts.append([started((0, 1)), status(errors.NotReadyError, retry_after=61)])
    client = kelda.Client(broker.address, timeout=60.0) if follow else kelda.Client(broker.address)
    async with client, client.reader("t", follow=follow) as reader:
        with pytest.raises(errors.NotReadyError):
            await anext(reader)


def test_a_follower_with_a_timeout_reports_a_refusal_and_goes_on_at_its_position(broker: Broker) -> None:
    broker.scripts.append([started((0, 2)), records_message(0, 0, b"a"), DENIED])
    broker.scripts.append([started((1, 2)), records_message(0, 0, b"a", b"b")])
    with kelda.sync.Client(broker.address, timeout=60) as client, client.reader("t", follow=True) as reader:
        broker.failures.append(DENIED)
        assert next(reader).value == b"a"
        for _ in range(2):
            with pytest.raises(errors.PermissionDeniedError):
                next(reader)
        assert next(reader).value == b"b"


@pytest.mark.parametrize("has_file", [True, False])
async def test_a_follower_waits_for_a_grant_and_for_a_token_that_can_change(
    broker: Broker,
    has_file: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr("kelda._reader.reader.REFUSAL_PAUSE", 0)
    broker.scripts.append([started((0, 2)), records_message(0, 0, b"a"), DENIED])
    broker.scripts.append([started((1, 2)), records_message(0, 0, b"a", b"b")])
    (file := tmp_path / "token").write_text("secret")
    client = kelda.Client(
        broker.address, token_file=file if has_file else None, token=None if has_file else "secret"
    )
    async with client, client.reader("t", follow=True) as reader:
        broker.failures.extend([DENIED, status(errors.CredentialsRevokedError)])
        assert (await anext(reader)).value == b"a"
        if not has_file:
            with pytest.raises(errors.CredentialsRevokedError):
                await anext(reader)
        assert (await anext(reader)).value == b"b"
    assert caplog.messages.count("the reader of t waits, and keeps trying: scripted") == 1


@pytest.mark.parametrize("limit", [None, "timeout", "reconnect_timeout"])
async def test_a_member_waits_for_a_grant_only_after_it_has_joined_and_without_a_timeout(
    broker: Broker, limit: str | None, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def handle(_record: kelda.Record) -> None:
        broker.faults.append("drop")
        broker.failures.extend([DENIED, DENIED])

    monkeypatch.setattr("kelda._member.link.REFUSAL_PAUSE", 0)
    client = kelda.Client(broker.address, timeout=60) if limit == "timeout" else kelda.Client(broker.address)
    patience = 60 if limit == "reconnect_timeout" else None
    async with client:
        broker.failures.append(DENIED)
        with pytest.raises(errors.PermissionDeniedError):
            await client.member(handle, group="g", topics="t", mode="queue")
        broker.queue.append(LogRecord(value=b"a"))
        member = await client.member(handle, group="g", topics="t", mode="queue", reconnect_timeout=patience)
        if limit:
            with pytest.raises(errors.PermissionDeniedError):
                await member.wait()
        else:
            await asyncio.wait_for(until(lambda: len(broker.actions()) == 2), 60)
    warned = caplog.messages.count("a member of consumer group g waits, and keeps trying: scripted")
    assert warned == (0 if limit else 1)


def test_warnings_of_a_wait_begin_after_a_second_and_are_bounded(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    wait, throttle, counts = Wait("it"), Throttle("it"), []
    for tenths in range(650):
        monkeypatch.setattr("kelda._log.monotonic", lambda now=tenths / 10: now)
        wait.failed(errors.NoLeaderError("no leader"))
        throttle.add(100)
        counts.append(len(caplog.messages))
    wait.succeeded()
    wait.succeeded()
    assert counts[8] == 0
    assert caplog.messages.count("it waits, and keeps trying: no leader") == 7
    assert (caplog.text.count("a quota slows it"), caplog.text.count("it goes on after 65 s")) == (2, 1)


def make_certificate(directory: Path, name: str) -> Path:
    command = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-days",
        "2",
    ]
    files = ["-keyout", f"{name}.key", "-out", f"{name}.crt"]
    names = ["-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:localhost"]
    subprocess.run([*command, *files, *names], cwd=directory, check=True, capture_output=True)
    return directory / f"{name}.crt"


@pytest.fixture
def tls_port(tmp_path: Path) -> Iterator[int]:
    """A server that knows no method. Its certificate is node.crt."""
    certificate = make_certificate(tmp_path, "node")
    pair = certificate.with_suffix(".key").read_bytes(), certificate.read_bytes()
    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads)
        port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair]))
        server.start()
        yield port
        server.stop(None).wait()


async def test_a_wrong_ca_or_name_fails_at_once_and_the_client_stays_usable(
    tls_port: int, tmp_path: Path
) -> None:
    ca_file, right = make_certificate(tmp_path, "other"), tmp_path / "node.crt"
    async with kelda.Client(f"127.0.0.1:{tls_port}", tls=kelda.Tls(ca_file=right), timeout=3600) as client:
        with pytest.raises(errors.UnavailableError, match="check the CA file"):
            await client.admin.delete_topic("t")
    async with kelda.Client(f"localhost:{tls_port}", tls=kelda.Tls(ca_file=ca_file), timeout=3600) as client:
        with pytest.raises(errors.UnavailableError, match="check the CA file") as distrusted:
            await client.admin.list_topics()
        assert not distrusted.value.retryable
        ca_file.write_bytes(right.read_bytes())
        with pytest.raises(kelda.KeldaError) as answered:
            await client.admin.list_topics()
        assert answered.value.code == grpc.StatusCode.UNIMPLEMENTED
