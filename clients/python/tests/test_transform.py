"""The scripted broker has no transactions, like one of an older release."""

from typing import Any

import pytest
from broker import Broker, until

import kelda
from kelda import errors, sync
from kelda.v1.group_pb2 import SETTLE_ACTION_NACK, SETTLE_ACTION_RELEASE
from kelda.v1.record_pb2 import LogRecord


def test_an_old_broker_ends_a_sync_transform_and_costs_no_attempt(broker: Broker) -> None:
    def copy(records: list[kelda.Record]) -> list[kelda.Output]:
        return [kelda.Output("out", it.value) for it in records]

    broker.queue.append(LogRecord())
    with sync.Client(broker.address) as client:
        member = client.member(kelda.Transform(kelda.BatchHandler(copy)), group="g", topics="t", mode="queue")
        with pytest.raises(errors.KeldaError, match="upgrade all nodes"):
            member.wait()
    assert broker.actions() == [SETTLE_ACTION_RELEASE]


@pytest.mark.parametrize("size", [None, 17 << 20])
async def test_missing_or_oversize_outputs_fail_their_record(
    broker: Broker, client: kelda.Client, size: int | None
) -> None:
    async def handle(_: kelda.Record) -> Any:
        return size and [kelda.Output("out", bytes(size))]

    broker.queue.append(LogRecord())
    async with client.member(kelda.Transform(handle), group="g", topics="t", mode="queue"):
        await until(broker.actions)
    assert broker.actions() == [SETTLE_ACTION_NACK]


@pytest.mark.parametrize("is_wrapped", [False, True])
async def test_an_output_is_never_dropped_in_silence(
    broker: Broker, client: kelda.Client, is_wrapped: bool
) -> None:
    async def copy(record: kelda.Record) -> kelda.Output:
        return kelda.Output("out", record.value)

    broker.queue.append(LogRecord())
    member = await client.member(
        kelda.Transform(copy) if is_wrapped else copy, group="g", topics="t", mode="queue"
    )
    with pytest.raises(errors.KeldaError, match="ignored the transaction" if is_wrapped else "wrap it"):
        await member.wait()
    assert broker.actions() == [SETTLE_ACTION_RELEASE]
