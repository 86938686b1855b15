import pytest
from broker import Broker, records_message, started

import kelda
from kelda import errors
from kelda._net.transport import Transport
from kelda._reader.progress import Progress
from kelda._tables.rows import Rows
from kelda._tables.writers import Writers
from kelda.v1.consume_service_pb2 import ConsumeRequest, ConsumeResponse
from kelda.v1.table_service_pb2 import PutKeyRequest, PutKeyResponse


def sparse(holes: list[int], deltas: list[int]) -> ConsumeResponse:
    message = records_message(0, 0, b"a", b"b")
    message.records.batches[0].holes.extend(holes)
    message.records.batches[0].append_time_deltas_ms.extend(deltas)
    message.records.next_offset = 10
    return message


async def test_a_reader_whose_end_is_in_a_hole_ends_there(broker: Broker, client: kelda.Client) -> None:
    end = ConsumeResponse()
    end.end.SetInParent()
    broker.scripts.append([started((0, 6)), sparse([2, 6], [-1, 3]), end])
    async with client.reader("t") as reader:
        assert [(it.offset, it.timestamp_ms) async for it in reader] == [(2, 4)]
        assert str(reader.position) == "7:0=6"


@pytest.mark.parametrize(("holes", "deltas"), [([1], [0]), ([1, 1], []), ([], [0, 0]), ([0, 2**63], [0, 0])])
def test_a_malformed_sparse_batch_is_refused(holes: list[int], deltas: list[int]) -> None:
    progress = Progress(ConsumeRequest())
    progress.start(started((0, 10)).started)
    progress.take(sparse(holes, deltas))
    with pytest.raises(errors.DataLossError):
        progress.unpack()


def test_the_start_of_a_later_stream_does_not_hide_missed_deletions() -> None:
    progress, start = Progress(ConsumeRequest()), started((1, 10)).started
    for horizon in 5, 9:
        start.positions[0].tombstone_horizon = horizon
        progress.start(start)
    assert (str(progress.position), progress.request().partitions[0].tombstone_horizon) == ("7:0=1~5", 5)


def test_a_table_is_not_whole_before_the_records_that_replace_those_in_holes() -> None:
    progress, message = Progress(ConsumeRequest(follow=True)), sparse([2, 6], [0, 0])
    progress.start(started((0, 6)).started)
    message.records.end_offset = 11
    for taken, is_whole in (message, False), (records_message(0, 10, b"newer"), True):
        progress.take(taken)
        assert progress.unpack()
        while progress.records:
            progress.pop()
        assert progress.has_caught_up() == is_whole


def test_a_trim_drops_only_the_keys_whose_newest_record_it_deletes() -> None:
    rows = Rows()
    for partition, offset, key in (0, 0, b"a"), (0, 1, b"b"), (0, 2, b"c"), (0, 3, b"a"), (1, 0, b"c"):
        rows.apply(kelda.Record("t", partition, offset, key, b"", (), 0))
    rows.trim(0, 3)
    assert sorted(rows.records) == [b"a", b"c"]


def test_a_record_that_arrives_after_its_trim_is_dropped() -> None:
    rows = Rows()
    rows.trim(0, 1)
    for offset, key in enumerate([b"a", b"b"]):
        rows.apply(kelda.Record("t", 0, offset, key, b"", (), 0))
    rows.trim(0, 1)
    assert list(rows.records) == [b"b"]


def test_a_writer_makes_one_write_at_a_time_and_none_for_another_principal() -> None:
    writers = Writers()
    with pytest.raises(errors.TimedOutError), writers.lend() as first, writers.lend() as second:
        raise errors.TimedOutError("")
    with pytest.raises(errors.SessionNotOwnedError), writers.lend() as again:
        raise errors.SessionNotOwnedError("")
    with writers.lend() as fresh:
        assert len({first.id, second.id, fresh.id}) == 3
    assert (again.id, again.sequence) == (first.id, 1)


async def test_a_write_with_two_conditions_is_refused(client: kelda.Client) -> None:
    with pytest.raises(errors.InvalidArgumentError, match="one condition"):
        await client.kv("t").put("k", "v", if_revision=0, if_absent=True)


def script_puts(monkeypatch: pytest.MonkeyPatch, *failures: Exception) -> list[PutKeyRequest]:
    sent: list[PutKeyRequest] = []

    async def call_once(
        _self: Transport, _method: object, request: PutKeyRequest, *_: object
    ) -> PutKeyResponse:
        sent.append(PutKeyRequest.FromString(request.SerializeToString()))
        if len(sent) <= len(failures):
            raise failures[len(sent) - 1]
        return PutKeyResponse()

    monkeypatch.setattr(Transport, "call_once", call_once)
    return sent


async def test_none_is_the_revision_of_an_absent_key(
    client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent, keys = script_puts(monkeypatch), client.kv("t")
    await keys.put("k", "v")
    await keys.put("k", "v", if_revision=None)
    with pytest.raises(errors.InvalidArgumentError, match="None"):
        await keys.delete("k", if_revision=None)  # type: ignore[arg-type]
    assert [it.WhichOneof("condition") for it in sent] == [None, "if_absent"]


async def test_a_refused_writer_is_replaced_once_unless_its_write_may_be_stored(
    client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    refusal = errors.SessionNotOwnedError("")
    for first, writers in (errors.NotReadyError(""), 2), (errors.NoLeaderError(""), 1):
        sent = script_puts(monkeypatch, first, refusal, refusal)
        with pytest.raises(errors.SessionNotOwnedError if writers == 2 else errors.UnavailableError):
            await client.kv("t").put("k", "v")
        assert len({it.writer.id for it in sent}) == writers
