import asyncio

import pytest
from broker import TOPIC_ID, Broker, records_message, started, status

import kelda
from kelda import errors
from kelda._reader.progress import Progress
from kelda.v1.consume_service_pb2 import ConsumeEnd, ConsumeGap, ConsumeRequest, ConsumeResponse
from kelda.v1.position_pb2 import StartPosition

END = ConsumeResponse(end=ConsumeEnd())


async def test_a_reader_skips_to_its_start_and_knows_its_position(
    broker: Broker, client: kelda.Client
) -> None:
    broker.scripts.append([started((1, 3), (4, 4)), records_message(0, 0, b"a", b"b", b"c", b"d"), END])
    async with client.reader("t", start=1) as reader:
        assert await anext(reader) == kelda.Record("t", 0, 1, None, b"b", (), timestamp_ms=5)
        assert str(reader.position) == "7:0=2,1=4"
        assert [record.value async for record in reader] == [b"c"]


async def test_a_silent_stream_is_replaced_though_callers_are_cancelled(
    broker: Broker, client: kelda.Client
) -> None:
    broker.scripts.append([started((0, 0), heartbeat_ms=20)])
    broker.scripts.append([started((0, 1)), records_message(0, 0, b"a")])
    async with client.reader("t", start="latest", follow=True) as reader:
        while not (await asyncio.wait([taking := asyncio.ensure_future(anext(reader))], timeout=0.01))[0]:
            taking.cancel()
        assert taking.result().value == b"a"
    assert len(broker.calls) == 2


async def test_a_gap_is_told_and_a_final_error_ends_the_reader(broker: Broker, client: kelda.Client) -> None:
    gap = ConsumeResponse(gap=ConsumeGap(from_offset=0, to_offset=5))
    damaged = records_message(0, 6, b"b")
    damaged.records.batches[0].batch.crc32c ^= 1
    broker.failures.append(status(errors.NotReadyError))
    broker.scripts.append([started((0, 9)), gap, records_message(0, 5, b"a"), damaged])
    gaps: list[kelda.Gap] = []
    async with client.reader("t", on_gap=gaps.append) as reader:
        assert ((await anext(reader)).offset, gaps) == (5, [kelda.Gap(0, 0, 5)])
        with pytest.raises(errors.DataLossError):
            await anext(reader)
        assert (await anext(reader, None), str(reader.position)) == (None, "7:0=6")


@pytest.mark.parametrize(("follow", "expected"), [(True, [(0, 2), (1, 3)]), (False, [(1, 3)])])
def test_the_next_stream_starts_after_the_records_that_were_taken(follow: bool, expected: object) -> None:
    progress = Progress(
        ConsumeRequest(follow=follow, all_partitions=True, start=StartPosition(timestamp_ms=1))
    )
    progress.start(started((0, 2), (3, 5)).started)
    progress.take(records_message(0, 0, b"a", b"b"))
    assert progress.unpack()
    assert [progress.pop().offset, progress.pop().offset] == [0, 1]
    request = progress.request()
    assert [(named.partition, named.start.offset) for named in request.partitions] == expected
    assert (request.topic_id, request.all_partitions, request.HasField("start")) == (TOPIC_ID, follow, False)


async def test_an_async_on_gap_is_refused_because_it_would_never_run(client: kelda.Client) -> None:
    async def on_gap(_: kelda.Gap) -> None: ...

    with pytest.raises(errors.InvalidArgumentError):
        client.reader("t", on_gap=on_gap)


def test_a_partition_that_was_added_is_read_and_resumed() -> None:
    progress = Progress(ConsumeRequest(follow=True, all_partitions=True))
    progress.start(started((0, 0)).started)
    added = ConsumeResponse()
    added.partitions_added.positions.add(partition=1)
    progress.take(added)
    progress.take(records_message(1, 0, b"a"))
    assert progress.unpack()
    assert (progress.pop().partition, str(progress.position)) == (1, "7:0=0,1=1")
