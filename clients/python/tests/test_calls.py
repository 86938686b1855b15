"""Typed values, and calls that must fail at once."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest
from broker import Broker

import kelda
from kelda import errors
from kelda._record import to_record
from kelda.v1.group_pb2 import SETTLE_ACTION_RELEASE
from kelda.v1.record_pb2 import Header, LogRecord


def plain(record: object) -> None:
    print(record)


def generator(record: object) -> Iterator[object]:
    yield record


async def without_argument() -> None:
    pass


async def test_text_json_and_protobuf_are_read_as_they_were_sent(
    broker: Broker, client: kelda.Client
) -> None:
    async with client.producer("t") as producer:
        for value in "é", kelda.json_value({"é": [1]}), Header(key="é"):
            await producer.send(value, key="k", headers={"h": "v"}, partition=0)
    text, json, message = (to_record(it, "t", 0, 0) for it in broker.logs[0])
    assert (text.text(), json.json(), message.protobuf(Header).key) == ("é", {"é": [1]}, "é")
    assert (text.key, text.headers) == (b"k", (("h", b"v"),))


@pytest.mark.parametrize("value", [None, b"\xff"])
def test_a_value_in_another_format_is_refused(value: bytes | None) -> None:
    record = to_record(LogRecord(value=value), "t", 0, 0)
    for decode in record.text, record.json, lambda: record.protobuf(Header):
        with pytest.raises(errors.InvalidArgumentError):
            decode()


async def test_a_wrong_record_fails_alone(broker: Broker, client: kelda.Client) -> None:
    mistakes: list[Any] = [
        {"value": {}},
        {"key": 5},
        {"partition": 0.5},
        {"headers": ["ab"]},
        {"headers": [{"key": "a", "value": "b"}]},
    ]
    async with client.producer("t") as producer:
        for mistake in mistakes:
            with pytest.raises(TypeError):
                await producer.send(**{"value": b"", **mistake})
        await producer.send(b"good", partition=0)
    assert broker.values(0) + broker.values(1) == [b"good"]


@pytest.mark.parametrize("handler", [plain, partial(plain), generator, without_argument, None])
def test_a_handler_that_cannot_work_is_refused(handler: Any) -> None:
    for wrapped in handler, kelda.BatchHandler(handler):
        with pytest.raises(errors.WrongTypeError):
            kelda.Client().member(wrapped, group="g", topics="t")


def test_a_sync_generator_is_refused_instead_of_acking_all(broker: Broker) -> None:
    with kelda.sync.Client(broker.address) as client, pytest.raises(errors.WrongTypeError):
        client.member(generator, group="g", topics="t")


async def test_a_handler_that_turns_out_to_be_plain_ends_its_member(
    broker: Broker, client: kelda.Client
) -> None:
    seen: Any = []
    broker.queue.extend([LogRecord()] * 2)
    member = await client.member(seen.append, group="g", topics="t", mode="queue")
    with pytest.raises(errors.WrongTypeError):
        await member.wait()
    assert (len(seen), broker.actions()) == (1, [SETTLE_ACTION_RELEASE])


@pytest.mark.parametrize(
    "option",
    [{"lease": "5"}, {"revoke_timeout": -1}, {"extension_limit": 0}, {"mode": "queue", "on_assign": plain}],
)
def test_a_wrong_option_is_refused(option: Any) -> None:
    with pytest.raises(errors.InvalidArgumentError):
        kelda.Client().member(lambda _: asyncio.sleep(0), group="g", topics="t", **option)


async def test_another_event_loop_is_refused(client: kelda.Client) -> None:
    producer = await client.producer("t")
    for call in client.admin.list_topics(), producer.send(b""):
        with pytest.raises(errors.UnsupportedRuntimeError):
            await asyncio.to_thread(asyncio.run, call)


def test_a_test_broker_that_cannot_start_says_so() -> None:
    with pytest.raises(FileNotFoundError):
        kelda.testing.Broker("./missing")
    with pytest.raises(errors.UnavailableError, match="status 1"):
        kelda.testing.Broker("false")
