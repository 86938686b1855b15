import asyncio
import random
from time import monotonic, time_ns

import pytest
from broker import LIMITS, TOPIC_ID, Broker, status, until

import kelda
from kelda import errors
from kelda._producer.accumulator import Accumulator
from kelda._producer.delivery import Batch
from kelda._producer.outbox import Outbox
from kelda.v1.produce_service_pb2 import (
    ProduceHello,
    ProduceStreamResponse,
    ProduceThrottled,
    ProduceUpdate,
    ProduceWelcome,
)

VALUES = [b"%d" % number for number in range(40)]


@pytest.mark.parametrize("fault", ["drop", status(errors.NoLeaderError), status(errors.BacklogFullError)])
async def test_a_retry_keeps_the_order_and_doubles_nothing(
    broker: Broker, client: kelda.Client, fault: str
) -> None:
    broker.faults.extend([None, fault, None, None, fault])
    async with client.producer("t", batch_bytes=20, buffer_bytes=100) as producer:
        deliveries = [await producer.send(value, partition=0) for value in VALUES]
        assert [(await delivery).offset for delivery in deliveries] == list(range(40))
    assert broker.values() == VALUES


async def test_a_refused_batch_fails_alone(broker: Broker, client: kelda.Client) -> None:
    broker.faults.extend([None, status(errors.InvalidFieldError)])
    async with client.producer("t", batch_bytes=1) as producer:
        deliveries = [await producer.send(value, partition=0) for value in VALUES]
        with pytest.raises(errors.InvalidFieldError):
            await deliveries.pop(1)
        assert [(await delivery).offset for delivery in deliveries] == list(range(39))
    assert broker.values() == VALUES[:1] + VALUES[2:]


async def test_a_forgotten_session_starts_over(broker: Broker, client: kelda.Client) -> None:
    async with client.producer("t") as producer:
        await (await producer.send(b"a", partition=0))
        broker.sessions.clear()
        assert await (await producer.send(b"b", partition=0)) == (0, 1)


async def test_a_silent_stream_is_replaced_by_one_for_the_same_topic(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kelda._producer.sender._SILENCE_MAX", 0.4)
    broker.faults.append("mute")
    async with client.producer("t") as producer:
        assert (await (await producer.send(b"a"))).offset == 0
    hello = broker.calls[-1]
    assert isinstance(hello, ProduceHello)
    assert hello.topic_id == TOPIC_ID


async def test_an_empty_key_is_a_key(client: kelda.Client) -> None:
    async with client.producer("t") as producer:
        receipts = [await (await producer.send(None, key=b"")) for _ in range(2)]
    assert {receipt.partition for receipt in receipts} == {kelda.batch.partition_for(b"", 2)}


async def test_batches_stay_within_the_limits_of_the_topic(client: kelda.Client) -> None:
    # Compression makes the first batch larger, and the empty records are too many for one.
    values = [random.randbytes(994), random.randbytes(994), *[b""] * 300]
    async with client.producer("t", compression="gzip", linger=100) as producer:
        for value in values:
            await producer.send(value, partition=0)
        await producer.flush()


async def test_a_record_without_an_ack_times_out(broker: Broker, client: kelda.Client) -> None:
    broker.faults.append("mute")
    async with client.producer("t", delivery_timeout=0.05) as producer:
        with pytest.raises(errors.TimedOutError):
            await (await producer.send(b"a"))


async def test_a_retry_delay_beyond_the_timeout_fails_at_once(broker: Broker, client: kelda.Client) -> None:
    broker.faults.append(status(errors.DiskFullError, retry_after=3600))
    async with client.producer("t") as producer:
        # The second record comes during the delay.
        for value in b"a", b"b":
            with pytest.raises(errors.DiskFullError):
                await (await producer.send(value))


async def test_a_flush_raises_an_unseen_error_once(broker: Broker, client: kelda.Client) -> None:
    broker.faults.append(status(errors.InvalidFieldError))
    async with client.producer("t", linger=100) as producer:
        await producer.send(b"a")
        with pytest.raises(errors.InvalidFieldError):
            await producer.flush()
        await producer.flush()


async def test_a_close_fails_the_rest_at_its_deadline(broker: Broker, client: kelda.Client) -> None:
    broker.faults.append("mute")
    producer = await client.producer("t", buffer_bytes=1)
    delivery = await producer.send(b"a")
    blocked = asyncio.create_task(producer.send(b"b"))
    with pytest.raises(errors.TimedOutError):
        await producer.close(timeout=0)
    for given_up in delivery, blocked:
        with pytest.raises(errors.ClosedError):
            await given_up


async def test_senders_that_wait_keep_their_order(broker: Broker, client: kelda.Client) -> None:
    async with client.producer("t", buffer_bytes=30, linger=100) as producer:
        await asyncio.gather(*(producer.send(value, partition=0) for value in VALUES))
    assert broker.values() == VALUES


async def test_a_record_that_the_topic_cannot_take_is_refused(client: kelda.Client) -> None:
    async with client.producer("t") as producer:
        with pytest.raises(errors.InvalidArgumentError):
            await producer.send(bytes(1000))
        with pytest.raises(errors.InvalidArgumentError):
            await producer.send(b"", headers=[("h", b"")] * 5)
        with pytest.raises(errors.InvalidArgumentError):
            await producer.send(b"", deliver_at_ms=time_ns())
        assert (await (await producer.send(bytes(997)))).offset == 0


def test_records_without_a_key_stick_to_a_batch_that_lingers() -> None:
    accumulator = Accumulator(batch_bytes=25, buffer_bytes=30, linger=1)
    accumulator.welcome(ProduceWelcome(limits=LIMITS, partition_count=2), first=True)
    assert all(accumulator.add(bytes(8), None, None, now=0) for _ in range(3))
    full = accumulator.take(now=0)
    assert full is not None
    assert (full.count, accumulator.take(now=0.5), accumulator.due_at()) == (2, None, 1)
    assert accumulator.add(bytes(8), None, None, now=0.5) is None
    pressed = accumulator.take(now=0.5)
    assert pressed is not None
    assert pressed.partition != full.partition


def test_the_sequence_of_a_failed_batch_is_not_used_again_in_its_epoch() -> None:
    outbox = Outbox()
    outbox.connect(window=2)
    failed, other, later = outbox.batches = [Batch(0, 0), Batch(1, 0), Batch(0, 0)]
    assert [outbox.next(), outbox.next(), outbox.next()] == [(1, failed), (2, other), None]
    outbox.fail(lambda batch: batch is failed)
    assert (outbox.answered(1), outbox.next(), outbox.renew()) == (None, None, False)
    assert outbox.answered(2) is other
    outbox.succeed(other)
    assert outbox.renew()
    assert (outbox.next(), later.sequence, outbox.epoch) == ((3, later), 0, 1)


def test_a_partition_stays_within_32_sequences_of_its_oldest_batch() -> None:
    outbox = Outbox()
    outbox.connect(window=32)
    batches = [Batch(0, 0) for _ in range(33)]
    outbox.batches = batches.copy()
    assert len(list(iter(outbox.next, None))) == 32
    for index, expected in [(1, None), (0, (33, batches[32]))]:
        assert outbox.answered(index + 1) is batches[index]
        outbox.succeed(batches[index])
        assert outbox.next() == expected


async def test_a_batch_that_may_be_written_never_gets_a_new_sequence(
    broker: Broker, client: kelda.Client
) -> None:
    broker.faults.extend(["drop", status(errors.SequenceOutOfOrderError)])
    async with client.producer("t") as producer:
        with pytest.raises(errors.SequenceOutOfOrderError):
            await (await producer.send(b"a", partition=0))
        await producer.send(b"b", partition=0)
    assert broker.values() == [b"a", b"b"]


async def test_a_retry_delay_that_has_passed_holds_up_no_record(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.faults.append(status(errors.DiskFullError, retry_after=3600))
    async with client.producer("t", delivery_timeout=60) as producer:
        with pytest.raises(errors.DiskFullError):
            await (await producer.send(b"a"))
        for module in "_producer.producer", "_producer.sender", "_net.wakeup":
            monkeypatch.setattr(f"kelda.{module}.monotonic", lambda: monotonic() + 3600)
        assert (await (await producer.send(b"b"))).offset == 0


async def test_errors_that_were_seen_do_not_hide_an_unseen_one(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kelda._producer.losses._ERRORS_KEPT", 2)
    broker.faults.extend([status(errors.UnknownPartitionError), *[status(errors.InvalidFieldError)] * 2])
    async with client.producer("t", batch_bytes=1) as producer:
        await producer.send(b"unseen", partition=0)
        for _ in range(2):
            with pytest.raises(errors.InvalidFieldError):
                await (await producer.send(b"seen", partition=1))
        with pytest.raises(errors.UnknownPartitionError):
            await producer.flush()


@pytest.mark.parametrize(("kind", "deadline"), [("outage", 220), ("refusals", 120)])
async def test_a_quota_restarts_the_timeout_unless_the_batch_is_refused(
    client: kelda.Client, kind: str, deadline: int
) -> None:
    sender = client.producer("t")._sender
    sender._accumulator.welcome(ProduceWelcome(limits=LIMITS, partition_count=1), first=True)
    sender._accumulator.add(b"", 0, None, now=0)
    batch = sender._accumulator.take(now=1)
    assert batch is not None
    sender.outbox.batches.append(batch)
    for _ in range(3):
        sender._backoff.jitter()
        if kind == "refusals":
            with pytest.raises(errors.NoLeaderError):
                sender._refused(batch, errors.NoLeaderError("scripted"))
    sender._take(ProduceStreamResponse(throttled=ProduceThrottled()), now=100)
    assert sender._expire(now=100) == deadline


async def test_a_close_raises_a_loss_beyond_the_errors_that_are_kept(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kelda._producer.losses._ERRORS_KEPT", 1)
    broker.faults.extend([status(errors.InvalidFieldError)] * 2)
    producer = await client.producer("t")
    seen, unseen = [await producer.send(b"", partition=partition) for partition in range(2)]
    await until(unseen.done)
    with pytest.raises(errors.InvalidFieldError):
        await seen
    with pytest.raises(errors.InvalidFieldError):
        await client.close()


async def test_a_record_waits_only_while_16_are_in_flight(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kelda._producer.accumulator._BUSY_LINGER", 3600)
    broker.window = 32
    async with client.producer("t") as producer:
        with broker._lock:
            for value in VALUES[:16]:
                await producer.send(value, partition=0)
            await until(lambda: producer._sender.outbox.is_flying)
            for value in VALUES:
                last = await producer.send(value, partition=0)
                await asyncio.sleep(0)
        await last
    assert broker.sessions[0, 0][-1] == 16


async def test_a_producer_obeys_updates(broker: Broker, client: kelda.Client) -> None:
    lower = ProduceUpdate(limits=LIMITS, partition_count=2)
    lower.limits.batch_bytes_max = 100
    broker.updates.extend([lower, ProduceUpdate(limits=LIMITS, partition_count=3)])
    async with client.producer("t", linger=100) as producer:
        await producer.send(b"")
        await producer.flush()
        with pytest.raises(errors.InvalidArgumentError):
            await producer.send(bytes(200))
        await producer.send(b"")
        await producer.flush()
        for _ in range(2):
            await producer.send(bytes(200), key=b"otto")
    assert (len(broker.logs[2]), broker.sessions[0, 2]) == (2, [0])


async def test_an_idle_producer_reconnects_to_learn_of_partitions(
    broker: Broker, client: kelda.Client
) -> None:
    async with client.producer("t") as producer:
        broker.partition_count = 3
        broker.faults.append("end")
        await producer.send(b"")
        await until(lambda: producer._accumulator.partition_count == 3)


def test_a_few_records_do_not_wait_for_each_other() -> None:
    accumulator = Accumulator(batch_bytes=100, buffer_bytes=10_000, linger=None)
    accumulator.welcome(ProduceWelcome(limits=LIMITS, partition_count=1), first=True)
    sent: list[Batch] = []
    for now in range(18):
        accumulator.add(b"", 0, None, now=now)
        accumulator.note_flying(sent, now=now)
        sent += filter(None, [accumulator.take(now=now)])
    assert [batch.count for batch in sent] == [1] * 16


def test_a_batch_in_flight_holds_up_only_its_own_partition_until_a_flush() -> None:
    accumulator = Accumulator(batch_bytes=100, buffer_bytes=100, linger=None)
    accumulator.welcome(ProduceWelcome(limits=LIMITS, partition_count=2), first=True)
    busy = Batch(0, 0)
    busy.count = 16
    accumulator.note_flying([busy], now=0)
    for partition in range(2):
        accumulator.add(b"", partition, None, now=0)
    assert [batch.partition for batch in iter(lambda: accumulator.take(now=1), None)] == [1]
    accumulator.press(now=1)
    assert accumulator.take(now=1) is not None


def test_records_without_a_key_stay_for_a_moment_and_wait_no_longer_for_that() -> None:
    accumulator = Accumulator(batch_bytes=100, buffer_bytes=100, linger=None)
    accumulator.welcome(ProduceWelcome(limits=LIMITS, partition_count=9), first=True)
    sent: list[Batch] = []
    for times_ms in ([0], [5], [11], [19, 30], [36]):
        for time_ms in times_ms:
            accumulator.add(b"", None, None, now=time_ms / 1000)
        batch = accumulator.take(now=times_ms[-1] / 1000 + 0.005)
        assert batch is not None
        sent.append(batch)
        accumulator.note_flying(sent, now=0)
    assert [(batch.partition - sent[0].partition) % 9 for batch in sent] == [0, 0, 1, 1, 2]
