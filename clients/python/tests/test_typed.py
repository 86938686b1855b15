from typing import Any

import pytest
from broker import Broker, records_message, started, status
from google.protobuf.descriptor_pb2 import FileDescriptorSet

import kelda
from kelda import errors
from kelda._producer.delivery import Batch
from kelda._producer.losses import Losses
from kelda._producer.outbox import Outbox
from kelda._schema import to_schema
from kelda.v1.consume_service_pb2 import ConsumeResponse
from kelda.v1.group_service_pb2 import UpdateGroupRequest
from kelda.v1.topic_pb2 import Topic
from kelda.v1.topic_service_pb2 import CreateTopicRequest


@pytest.mark.parametrize("batch_bytes", [1, 150])
async def test_invalid_records_fail_alone_on_one_stream(
    broker: Broker, client: kelda.Client, batch_bytes: int
) -> None:
    values = [f"{'invalid' if number % 3 else 'good'} {number}" for number in range(60)]
    async with client.producer("t", batch_bytes=batch_bytes, compression="zstd") as producer:
        deliveries = [await producer.send(value, partition=0) for value in values]
        for number, delivery in enumerate(deliveries):
            if number % 3:
                with pytest.raises(errors.InvalidRecordError) as caught:
                    await delivery
                assert caught.value.violation == kelda.Violation("f", "r", values[number])
            else:
                assert (await delivery).offset == number // 3
    assert broker.values() == [value.encode() for value in values[::3]]
    assert len(broker.calls) == 1
    assert broker.append_count < 2 * len(values)


def test_a_flush_raises_the_invalid_record_that_nobody_has_seen(broker: Broker) -> None:
    with kelda.sync.Client(broker.address) as client, client.producer("t") as producer:
        seen, _, good = (producer.send(value, partition=0) for value in ("invalid 1", "invalid 2", "good"))
        assert good.result().offset == 0
        for _time in range(2):
            with pytest.raises(errors.InvalidRecordError, match=r"f: invalid 1 \(r\)"):
                seen.result()
        with pytest.raises(errors.InvalidRecordError, match="invalid 2"):
            producer.flush()


def test_invalid_records_do_not_hide_the_loss_of_valid_ones() -> None:
    losses, invalid, late = Losses(), errors.InvalidRecordError("invalid"), errors.TimedOutError("late")
    for key in range(200):
        losses.add(key, 1, late if key == 150 else invalid)
    assert (losses.records, losses.error()) == (200, late)
    losses.forget(150, 1, late)
    assert (losses.records, losses.error()) == (199, invalid)


@pytest.mark.parametrize("lost_streams", [0, 1])
def test_sequences_are_used_again_after_all_refusals_unless_a_copy_is_astray(lost_streams: int) -> None:
    outbox = Outbox()
    first, second = outbox.batches = [Batch(0, 0), Batch(0, 0)]
    first.count = second.count = 1
    for _ in range(lost_streams + 1):
        outbox.disconnect()
        outbox.connect(8)
        sent = list(iter(outbox.next, None))
    for correlation_id, batch in sent:
        assert outbox.next() is None
        assert outbox.is_behind_invalid(batch) == (batch is second)
        outbox.answered(correlation_id)
        outbox.recall(batch)
    assert outbox.renew() == bool(lost_streams)
    assert [(batch, batch.sequence) for _, batch in iter(outbox.next, None)] == [(first, 0)]


async def test_a_filtered_reader_moves_on_and_notices_an_older_node(
    broker: Broker, client: kelda.Client
) -> None:
    start, records, heartbeat = started((0, 20), (0, 20)), records_message(0, 3, b"a"), ConsumeResponse()
    start.started.filtered, records.records.next_offset = True, 9
    heartbeat.heartbeat.positions.add(partition=1, next_offset=25)
    broker.scripts += [[start, records, heartbeat, status(errors.NoLeaderError)], [started((9, 20))]]
    async with client.reader("t", filter="offset == 3") as reader:
        assert ((await anext(reader)).offset, str(reader.position)) == (3, "7:0=4,1=0")
        with pytest.raises(kelda.KeldaError, match="ignored the filter"):
            await anext(reader)
        assert str(reader.position) == "7:0=9,1=20"


def test_members_and_the_admin_notice_an_older_node(broker: Broker) -> None:
    with kelda.sync.Client(broker.address) as client:
        with pytest.raises(kelda.KeldaError, match="ignored the filter"):
            client.member(lambda _: None, group="g", topics="t", filter="true")
        with pytest.raises(kelda.KeldaError, match="ignored the filter"):
            client.admin.update_group(UpdateGroupRequest(filter="true"))
        with pytest.raises(kelda.KeldaError, match="ignored the schema; the topic now exists"):
            client.admin.create_topic("t", schema=Topic)


def test_a_schema_has_each_import_once_and_needs_a_class() -> None:
    schema = to_schema(CreateTopicRequest)
    assert schema is not None
    seen: set[str] = set()
    for file in FileDescriptorSet.FromString(schema.descriptor_set).file:
        assert seen.issuperset(file.dependency)
        assert file.name not in seen
        seen.add(file.name)
    assert "kelda/v1/topic_service.proto" in seen
    instance: Any = Topic()
    with pytest.raises(errors.WrongTypeError):
        to_schema(instance)
