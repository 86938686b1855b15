import sys
from collections.abc import Iterable
from typing import Any

import pytest
from broker import status

from kelda import NackError, RejectError, errors
from kelda._member.call import Call
from kelda._member.session import Session
from kelda._member.work import Settings
from kelda.v1 import group_pb2 as group
from kelda.v1.subscribe_pb2 import SubscribeHello, SubscribeRequest, SubscribeResponse

PARTITION = {"topic": "t", "partition": 0, "epoch": 1}
UNCHECKED = {"refused_indexes": [0], "error": status(errors.NoLeaderError)}


def take(session: Session, now: float = 0, **event: Any) -> None:
    session.take(SubscribeResponse(**event), now)


def welcome(session: Session, *, resumed: bool) -> None:
    take(session, welcome={"resume_token": "token", "resumed": resumed, "config": {"lease_ms": 3000}})


def joined(
    mode: group.GroupMode.ValueType,
    concurrency: int = 4,
    buffer_bytes: int = 1000,
    prefetch: int | None = 0,
    **more: Any,
) -> Session:
    session = Session(SubscribeHello(mode=mode), Settings(concurrency, prefetch, buffer_bytes, **more))
    welcome(session, resumed=False)
    if mode == group.GROUP_MODE_LOG:
        take(session, assign={"partitions": [PARTITION]})
    sent(session)
    return session


def deliver(session: Session, offsets: Iterable[int], key: bytes | None = None, **fields: int) -> None:
    records = [{"offset": offset, "record": {"key": key}} for offset in offsets]
    lease = {"lease_id": 1, "lease_left_ms": 3000, "credit": {"records": len(records)}}
    take(session, records={**PARTITION, **lease, "records": records, **fields})


def started(session: Session) -> list[Call]:
    return list(iter(lambda: session.work.start(0), None))


def finish(session: Session, call: Call, error: Exception | None, now: float = 0) -> None:
    session.work.finish(call, error, now)


def sent(session: Session) -> list[SubscribeRequest]:
    return list(iter(session.message, None))


def settled(session: Session) -> list[tuple[int, int, int]]:
    settlements = [settlement for message in sent(session) for settlement in message.settle.settlements]
    return [(it.action, span.start_offset, span.end_offset) for it in settlements for span in it.ranges]


def committed(session: Session) -> list[int]:
    return [offset.offset for message in sent(session) for offset in message.commit.offsets]


def test_a_partition_is_given_up_after_its_running_job_and_the_commit() -> None:
    session = joined(group.GROUP_MODE_LOG)
    deliver(session, range(3))
    (call,) = started(session)
    take(session, revoke={"partitions": [PARTITION]})
    assert not any(message.HasField("revoke_done") for message in sent(session))
    finish(session, call, None)
    assert committed(session) == [1]
    take(session, confirm={"correlation_id": 1, "outcome": UNCHECKED})
    assert not any(message.HasField("revoke_done") for message in sent(session))
    session.tick(session.tick(0))
    assert committed(session) == [1]
    take(session, confirm={"correlation_id": 2})
    (done,) = sent(session)
    assert (len(done.revoke_done.partitions), started(session)) == (1, [])


def test_a_resumed_member_repeats_its_commit_but_no_record() -> None:
    session = joined(group.GROUP_MODE_LOG)
    deliver(session, range(3))
    finish(session, started(session)[0], None)
    assert committed(session) == [1]
    welcome(session, resumed=True)
    take(session, assign={"partitions": [PARTITION]})
    deliver(session, range(2))
    assert committed(session) == [1]
    (call,) = started(session)
    finish(session, call, None)
    assert (call.jobs[0].offset, started(session)) == (1, [])


def test_a_resumed_queue_keeps_its_waiting_records_despite_an_assignment() -> None:
    session = joined(group.GROUP_MODE_QUEUE)
    take(session, assign={"partitions": [PARTITION]})
    deliver(session, [0])
    welcome(session, resumed=True)
    assert [call.jobs[0].offset for call in started(session)] == [0]


def test_a_job_of_a_lost_epoch_commits_nothing_but_holds_its_partition() -> None:
    session = joined(group.GROUP_MODE_LOG)
    deliver(session, range(5, 7))
    (old,) = started(session)
    take(session, assign={"partitions": [{**PARTITION, "epoch": 2}]})
    deliver(session, [7])
    deliver(session, [5], epoch=2)
    assert started(session) == []
    finish(session, old, None)
    assert (committed(session), [call.jobs[0].offset for call in started(session)]) == ([], [5])


def test_a_failed_handler_ends_a_log_member_without_a_commit() -> None:
    session, error = joined(group.GROUP_MODE_LOG), ValueError()
    deliver(session, range(2))
    finish(session, started(session)[0], error)
    assert (sent(session), started(session), session.is_finished, session.work.failure) == (
        [],
        [],
        True,
        error,
    )


def test_a_gap_is_committed_after_the_records_before_it() -> None:
    session = joined(group.GROUP_MODE_LOG)
    deliver(session, [0])
    take(session, gap={"topic": "t", "from_offset": 1, "to_offset": 9})
    assert committed(session) == []
    finish(session, started(session)[0], None)
    assert committed(session) == [9]


def test_a_stopped_member_repeats_an_unchecked_commit_for_ten_seconds() -> None:
    session = joined(group.GROUP_MODE_LOG)
    deliver(session, [0])
    finish(session, started(session)[0], None)
    session.work.stop()
    for attempt in range(21):
        assert not session.is_finished
        session.tick(now := attempt / 2)
        assert committed(session) == [1]
        take(session, now, confirm={"correlation_id": attempt + 1, "outcome": UNCHECKED})
        session.tick(now)
        assert committed(session) == []
    assert session.is_finished


def test_a_stopped_member_extends_no_lease_of_a_waiting_record() -> None:
    session = joined(group.GROUP_MODE_QUEUE, concurrency=1)
    deliver(session, range(2))
    finish(session, started(session)[0], None)
    session.work.stop()
    session.tick(1)
    assert settled(session) == [(group.SETTLE_ACTION_ACK, 0, 1)]


def test_an_exception_without_a_text_still_nacks() -> None:
    class BrokenError(Exception):
        def __str__(self) -> str:
            raise TypeError

    session = joined(group.GROUP_MODE_QUEUE)
    deliver(session, [0])
    finish(session, started(session)[0], BrokenError())
    assert settled(session) == [(group.SETTLE_ACTION_NACK, 0, 1)]


def test_the_largest_options_give_a_credit_that_the_broker_takes() -> None:
    (message,) = sent(Session(SubscribeHello(), Settings(sys.maxsize, sys.maxsize, sys.maxsize)))
    assert max(message.credit.records, message.credit.bytes) < 2**62


def test_verdicts_become_settlements_and_a_close_waits_for_their_confirm() -> None:
    session = joined(group.GROUP_MODE_QUEUE)
    deliver(session, range(5))
    calls = started(session)
    session.work.stop()
    session.tick(0)
    for call, error in zip(calls, [None, None, NackError(), RejectError()], strict=True):
        finish(session, call, error)
    assert settled(session) == [
        (group.SETTLE_ACTION_RELEASE, 4, 5),
        (group.SETTLE_ACTION_ACK, 0, 2),
        (group.SETTLE_ACTION_NACK, 2, 3),
        (group.SETTLE_ACTION_REJECT, 3, 4),
    ]
    before = session.is_finished
    take(session, confirm={"correlation_id": 1})
    assert (before, session.is_finished) == (False, True)


def test_a_lease_is_extended_and_records_of_an_ended_one_do_not_start() -> None:
    session = joined(group.GROUP_MODE_QUEUE, concurrency=1)
    deliver(session, range(2))
    started(session)
    assert (session.tick(0.5), settled(session)) == (1, [])
    session.tick(1)
    assert settled(session) == [(group.SETTLE_ACTION_EXTEND, 0, 2)]
    take(session, 1.5, confirm={"correlation_id": 1})
    session.tick(3.5)
    assert settled(session) == [(group.SETTLE_ACTION_EXTEND, 0, 2)]
    session.tick(4)
    assert settled(session) == [(group.SETTLE_ACTION_RELEASE, 1, 2)]


def test_a_key_has_one_handler_also_across_a_lost_session() -> None:
    session = joined(group.GROUP_MODE_QUEUE_BY_KEY)
    deliver(session, [0, 1], key=b"a")
    deliver(session, [2, 3])
    old, *others = started(session)
    assert [call.jobs[0].offset for call in others] == [2, 3]
    finish(session, others[0], None)
    sent(session)
    welcome(session, resumed=False)
    assert session.hello.last_lease_id == 0
    deliver(session, [0], key=b"a", lease_id=2)
    assert started(session) == []
    finish(session, old, None)
    assert (settled(session), [call.jobs[0].lease_id for call in started(session)]) == ([], [2])


def test_a_lease_that_is_sent_again_starts_no_second_job() -> None:
    session = joined(group.GROUP_MODE_QUEUE)
    deliver(session, [0])
    deliver(session, [0])
    assert (len(started(session)), session.hello.last_lease_id) == (1, 1)


def test_credit_comes_only_for_free_room() -> None:
    session = joined(group.GROUP_MODE_QUEUE, concurrency=2, buffer_bytes=100)
    deliver(session, [0], key=bytes(100))
    deliver(session, [1])
    large, small = started(session)
    assert sent(session) == []
    finish(session, small, None)
    assert sum(message.credit.records for message in sent(session)) == 0
    finish(session, large, None)
    assert sum(message.credit.records for message in sent(session)) == 2


def test_settlements_stay_within_the_limits_of_a_message() -> None:
    session = joined(group.GROUP_MODE_QUEUE, concurrency=30_000)
    deliver(session, range(0, 60_000, 2))
    for call in started(session):
        finish(session, call, RejectError("é" * 200))
    messages = [message.settle for message in sent(session)]
    counts = [sum(len(settlement.ranges) for settlement in message.settlements) for message in messages]
    assert sum(counts) == 30_000
    assert max(counts) <= 19_000
    assert max(message.ByteSize() for message in messages) < 1 << 20


@pytest.mark.parametrize(("now", "refused"), [(1.5, [0]), (3.5, [])])
def test_a_refused_or_late_extension_ends_the_lease(now: float, refused: list[int]) -> None:
    session = joined(group.GROUP_MODE_QUEUE, concurrency=1)
    deliver(session, range(2))
    started(session)
    session.tick(1)
    sent(session)
    take(session, now, confirm={"correlation_id": 1, "outcome": {"refused_indexes": refused}})
    session.tick(now)
    assert (group.SETTLE_ACTION_RELEASE, 1, 2) in settled(session)


def test_a_confirm_that_answers_nothing_breaks_the_protocol() -> None:
    with pytest.raises(errors.KeldaError, match="protocol"):
        take(joined(group.GROUP_MODE_QUEUE), confirm={})


def test_acks_of_prefetched_records_gather_until_a_confirm_a_nack_or_the_next_credit() -> None:
    session = joined(group.GROUP_MODE_QUEUE, concurrency=1, prefetch=20)
    deliver(session, range(21))
    kinds = {}
    for offset in range(11):
        finish(session, started(session)[0], ValueError() if offset == 5 else None)
        if offset == 3:
            take(session, confirm={"correlation_id": 1})
        if messages := sent(session):
            kinds[offset] = [message.WhichOneof("message") for message in messages]
    assert kinds == {0: ["settle"], 3: ["settle"], 5: ["settle"], 10: ["settle", "credit"]}


@pytest.mark.parametrize(("round_trip", "credit"), [(0.01, 0), (0.6, 2)])
def test_a_worker_on_a_long_link_fetches_ahead_for_its_round_trips(round_trip: float, credit: int) -> None:
    session = joined(group.GROUP_MODE_QUEUE, concurrency=1, prefetch=None)
    for offset in 0, 1:
        deliver(session, [offset])
        finish(session, started(session)[0], None, now=0.2)
        settle, grant = sent(session)
        take(session, round_trip, confirm={"correlation_id": settle.settle.correlation_id})
    assert grant.credit.records == 1 + credit
