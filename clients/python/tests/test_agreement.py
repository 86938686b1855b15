"""The features that all libraries share: addresses, variables, modes, schedules and appends."""

import asyncio
import math
import os
from pathlib import Path
from time import time
from typing import Any

import pytest
from broker import Broker, records_message, started, status

import kelda
from kelda import errors
from kelda._environment import connection
from kelda._net import address
from kelda.v1.consume_service_pb2 import ConsumeGap, ConsumeRequest, ConsumeResponse
from kelda.v1.group_pb2 import GROUP_MODE_QUEUE_BY_KEY
from kelda.v1.produce_service_pb2 import ProduceRequest
from kelda.v1.topic_service_pb2 import GetTopicRequest


@pytest.fixture(autouse=True)
def no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [it for it in os.environ if it.startswith("KELDA_")]:
        monkeypatch.delenv(name)


def test_https_turns_tls_on_and_http_never_turns_it_off() -> None:
    assert address.parse("http://a:1/, [::1]:2", None) == (["a:1", "[::1]:2"], None)
    assert address.parse(["a:1", "https://[::1]:2"], None) == (["a:1", "[::1]:2"], kelda.Tls())
    for servers, tls in ("https://a:1,http://b:1", None), ("http://a:1", kelda.Tls()):
        with pytest.raises(errors.InvalidArgumentError, match="leave out http://"):
            kelda.Client(servers, tls=tls)


def test_only_from_env_reads_variables_and_arguments_win(
    broker: Broker, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    assert connection(None, None, None)["servers"] == ["127.0.0.1:8080"]
    (file := tmp_path / "token").write_text(broker.address)
    broker.token = broker.address
    monkeypatch.setenv("KELDA_SERVER", f"http://{broker.address}\r")
    monkeypatch.setenv("KELDA_TOKEN_FILE", str(file))
    monkeypatch.setenv("KELDA_CA_FILE", " ")
    with kelda.sync.Client.from_env() as client:
        assert client.admin.list_topics()
    for other in kelda.sync.Client(broker.address), kelda.sync.Client.from_env(token="other"):
        with other, pytest.raises(kelda.KeldaError, match="wrong token"):
            other.admin.list_topics()


@pytest.mark.parametrize(
    ("variables", "named"),
    [
        ({"KELDA_SERVER": " "}, "KELDA_SERVER"),
        ({"KELDA_CA_FILE": "missing"}, "KELDA_CA_FILE"),
        ({"KELDA_CERT_FILE": __file__}, "KELDA_KEY_FILE"),
        ({"KELDA_TOKEN_FILE": "secret"}, "KELDA_TOKEN_FILE"),
        ({"KELDA_TOKEN": "secret", "KELDA_TOKEN_FILE": __file__}, "both"),
        ({"KELDA_TOKEN": "secret", "KELDA_SERVER": "localhost:1,a.invalid:1"}, "without TLS"),
    ],
)
def test_a_bad_variable_is_named(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], named: str
) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(errors.InvalidArgumentError, match=named) as raised:
        kelda.Client.from_env()
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("mode", ["queue-by-key", "QueueByKey", "GROUP_MODE_QUEUE_BY_KEY"])
def test_a_mode_has_many_spellings(mode: Any) -> None:
    member = kelda.Client().member(lambda _: asyncio.sleep(0), group="g", topics="t", mode=mode)
    assert member._session.hello.mode == GROUP_MODE_QUEUE_BY_KEY


async def test_a_record_that_is_due_beyond_the_retention_fails_alone_and_in_its_turn(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    delays, start_ms = {b"a": None, b"b": 60, b"c": None, b"far": 3700, b"d": 0}, int(time() * 1000)
    monkeypatch.setattr("kelda._producer.horizon._AGE_MAX_TO_REFUSE", 60)
    async with client.producer("t", linger=100) as producer:
        sends = (producer.send(value, partition=0, delay=delay) for value, delay in delays.items())
        results = await asyncio.gather(*sends, return_exceptions=True)
        assert isinstance(results[3], errors.InvalidArgumentError)
        assert broker.calls.count(GetTopicRequest(name="t")) == 1
        broker.retention_ms = 0
        monkeypatch.setattr("kelda._producer.horizon._AGE_MAX_TO_REFUSE", 0)
        await producer.send(b"e", partition=0, delay=3700)
    assert broker.values() == [b"a", b"b", b"c", b"d", b"e"]
    assert start_ms <= broker.logs[0][1].deliver_at_ms - 60_000 <= time() * 1000


async def test_the_retention_is_asked_for_again_after_an_error_that_passes(
    broker: Broker, client: kelda.Client
) -> None:
    async with client.producer("t") as producer:
        broker.failures.append(status(errors.UnavailableError))
        with pytest.raises(errors.InvalidArgumentError, match="raise the retention"):
            await producer.send(b"a", delay=3700)


async def test_a_hidden_retention_is_left_to_the_broker(broker: Broker, client: kelda.Client) -> None:
    async with client.producer("t") as producer:
        broker.failures.append(status(errors.PermissionDeniedError))
        assert (await (await producer.send(b"a", delay=3700))).offset == 0


@pytest.mark.parametrize(
    "mistake", [{"delay": -1}, {"delay": math.nan}, {"delay": "5"}, {"delay": 1, "deliver_at_ms": 1}]
)
async def test_a_wrong_delay_is_refused(client: kelda.Client, mistake: Any) -> None:
    async with client.producer("t") as producer:
        with pytest.raises(errors.InvalidArgumentError, match="delay"):
            await producer.send(b"", **mistake)


def test_an_append_has_its_receipts_in_order_and_is_repeated_only_with_a_key(broker: Broker) -> None:
    with kelda.sync.Client(broker.address) as client:
        broker.failures.extend([status(errors.UnavailableError)] * 2)
        with pytest.raises(errors.UnavailableError):
            client.append("t", ["a"], partition=0, expected_offset=0)
        appended = client.append("t", ["a", kelda.NewRecord(b"b", key="k"), None], idempotency_key="key")
    assert (appended.receipts, appended.duplicate) == ([(0, 10), (1, 10), (0, 11)], False)
    first, second, third = broker.calls
    assert isinstance(first, ProduceRequest)
    assert isinstance(second, ProduceRequest)
    assert (first.HasField("expected_offset"), second.idempotency_key, second) == (True, "key", third)


@pytest.mark.parametrize(
    "mistake",
    [
        {"records": []},
        {"records": "text"},
        {"idempotency_key": ""},
        {"idempotency_key": "é" * 128},
        {"expected_offset": 0},
        {"expected_offset": -1, "partition": 0},
    ],
)
async def test_a_wrong_append_sends_nothing(broker: Broker, client: kelda.Client, mistake: Any) -> None:
    with pytest.raises(errors.InvalidArgumentError):
        await client.append("t", **{"records": ["a"], **mistake})
    assert not broker.calls


async def test_damaged_records_are_logged_without_a_listener(
    broker: Broker, client: kelda.Client, caplog: pytest.LogCaptureFixture
) -> None:
    gap = ConsumeResponse(gap=ConsumeGap(to_offset=2, damaged=True))
    broker.scripts.append([started((0, 3)), gap, records_message(0, 2, b"a")])
    async with client.reader("t", skip_damaged=True) as reader:
        assert (await anext(reader)).offset == 2
    assert isinstance(broker.calls[0], ConsumeRequest)
    assert broker.calls[0].skip_damaged
    assert caplog.messages == ["the reader of t skips the damaged offsets 0 to 1 of partition 0"]


async def test_the_advice_for_a_dict_fits_a_typed_topic_too(client: kelda.Client) -> None:
    fields: Any = {"id": 1}
    async with client.producer("t") as producer:
        with pytest.raises(errors.WrongTypeError, match="a message of its type if the topic has a schema"):
            await producer.send(fields)
