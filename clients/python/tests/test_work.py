"""Stop signals, the extension limit, prefetch, batches and callbacks, without a clock or a stream."""

import threading
from typing import Any

import pytest
from test_session import PARTITION, committed, deliver, finish, joined, sent, settled, started, take, welcome

from kelda import NackError, Partition, RejectError
from kelda._member.pace import Pace
from kelda._member.session import Session
from kelda.v1 import group_pb2 as group

LOG, QUEUE = group.GROUP_MODE_LOG, group.GROUP_MODE_QUEUE
NACK, RELEASE, EXTEND = group.SETTLE_ACTION_NACK, group.SETTLE_ACTION_RELEASE, group.SETTLE_ACTION_EXTEND


def settlements(session: Session) -> list[group.Settlement]:
    return [it for message in sent(session) for it in message.settle.settlements]


def credit(session: Session) -> int:
    return sum(message.credit.records for message in sent(session))


def gives_up(session: Session) -> bool:
    return any(message.HasField("revoke_done") for message in sent(session))


@pytest.mark.parametrize("event", ["revoke", "assign"])
def test_only_the_handler_of_a_partition_that_moves_is_stopped(event: str) -> None:
    session, other = joined(LOG), {**PARTITION, "partition": 1}
    take(session, assign={"partitions": [PARTITION, other]})
    deliver(session, [0])
    deliver(session, [0], partition=1)
    calls = started(session)
    signals = [call.event(threading.Event) for call in calls]
    take(session, 0, **{event: {"partitions": [PARTITION if event == "revoke" else other]}})
    assert ([it.is_set() for it in signals], calls[0].jobs[0].record.epoch) == ([True, False], 1)
    finish(session, calls[0], ValueError())
    assert (committed(session), session.work.is_stopped, session.work.needs_rewind) == ([], False, False)


def test_a_record_that_was_given_up_in_an_outage_is_not_skipped() -> None:
    session = joined(LOG)
    deliver(session, range(2))
    (call,) = started(session)
    session.work.signal()
    assert call.event(threading.Event).is_set()
    finish(session, call, ValueError())
    assert (started(session), session.work.needs_rewind) == ([], True)
    welcome(session, resumed=True)
    deliver(session, range(2))
    assert started(session)[0].jobs[0].offset == 0


def test_a_log_handler_that_ignores_the_signal_still_reports_its_failure() -> None:
    session, error = joined(LOG), ValueError()
    deliver(session, [0])
    (call,) = started(session)
    session.work.stop()
    finish(session, call, error)
    assert session.work.failure is error


@pytest.mark.parametrize("lost", ["session", "lease"])
def test_a_record_that_comes_again_waits_for_its_signalled_handler(lost: str) -> None:
    session = joined(QUEUE)
    deliver(session, [0])
    (call,) = started(session)
    if lost == "session":
        welcome(session, resumed=False)
    else:
        session.tick(3)
    deliver(session, [0], lease_id=2)
    assert (call.is_signalled, started(session)) == (True, [])
    finish(session, call, None)
    assert len(started(session)) == 1


def test_a_hung_handler_loses_its_lease_and_the_records_behind_it() -> None:
    session = joined(QUEUE, concurrency=1, prefetch=1, extension_limit=0.5)
    deliver(session, range(2))
    (call,) = started(session)
    assert (session.tick(0.4), call.is_signalled) == (0.5, False)
    session.tick(1)
    assert (settled(session), call.is_signalled, session.work.room()) == ([(RELEASE, 1, 2)], True, (0, 0))
    finish(session, call, ValueError())
    assert (settled(session), session.work.room()) == ([(NACK, 0, 1)], (1, 1))


def test_the_record_of_a_hung_handler_is_passed_on_while_others_are_extended() -> None:
    session = joined(QUEUE, extension_limit=1)
    deliver(session, range(2))
    session.work.start(0)
    session.work.start(0.5)
    deliver(session, [0], lease_id=2)
    session.tick(1)
    seen = [
        (it.action, it.lease_id, it.ranges[0].start_offset, it.duration_ms) for it in settlements(session)
    ]
    assert seen == [(RELEASE, 2, 0, 1000), (EXTEND, 1, 1, 3000)]


@pytest.mark.parametrize(("seconds", "prefetch"), [(0, 256), (0.0099, 40), (0.2, 0)])
def test_the_prefetch_is_100_ms_of_work(seconds: float, prefetch: int) -> None:
    pace = Pace(concurrency=4)
    for _ in range(200):
        pace.note(seconds, 1)
    assert pace.prefetch == prefetch


@pytest.mark.parametrize(("prefetch", "granted", "released"), [(None, 3, [(RELEASE, 2, 4)]), (0, 1, [])])
def test_only_the_default_prefetch_grows_and_is_given_back(
    prefetch: int | None, granted: int, released: object
) -> None:
    session = joined(QUEUE, concurrency=1, prefetch=prefetch)
    assert session.work.room() == (1, 0)
    deliver(session, [0])
    finish(session, started(session)[0], None)
    assert credit(session) == granted
    deliver(session, range(1, 4))
    started(session)
    session.tick(0.4)
    assert settled(session) == []
    session.tick(0.5)
    assert (settled(session), session.work.room()) == (released, (0, 0))


@pytest.mark.parametrize(
    ("count", "error", "fields"),
    [
        (1, ValueError(), {"batch_failed": False}),
        (1, NackError(delay=0), {"batch_failed": False, "duration_ms": 0}),
        (2, NackError(delay=1.5), {"batch_failed": True, "duration_ms": 1500}),
        (2, RejectError(), {"batch_failed": True}),
    ],
)
def test_a_nack_has_its_delay_and_says_whether_a_batch_failed(
    count: int, error: Exception, fields: object
) -> None:
    session = joined(QUEUE, batch_records=5)
    deliver(session, range(count))
    finish(session, started(session)[0], error)
    (nack,) = settlements(session)
    given = {it.name: value for it, value in nack.ListFields() if it.has_presence}
    assert (nack.action, nack.ranges[0].end_offset, given) == (NACK, count, fields)


def test_the_batches_of_a_partition_are_bounded_and_in_order() -> None:
    session = joined(LOG, batch_records=2)
    deliver(session, range(3))
    for offsets in [0, 1], [2]:
        (call,) = started(session)
        finish(session, call, None)
        assert ([job.offset for job in call.jobs], committed(session)) == (offsets, [offsets[-1] + 1])


@pytest.mark.parametrize("is_lost", [False, True])
def test_callbacks_surround_the_handlers_of_a_partition(is_lost: bool) -> None:
    session = joined(LOG, has_callbacks=True)
    deliver(session, [0])
    (assign,) = started(session)
    assert assign.assigned == (Partition("t", 0, 1),)
    finish(session, assign, None)
    (handler,) = started(session)
    event: dict[str, Any] = {"assign": {}} if is_lost else {"revoke": {"partitions": [PARTITION]}}
    take(session, **event)
    assert (started(session), handler.event(threading.Event).is_set()) == ([], True)
    finish(session, handler, ValueError())
    (revoke,) = started(session)
    assert (revoke.revoked, gives_up(session)) == ((Partition("t", 0, 1, is_lost),), False)
    finish(session, revoke, None)
    assert (gives_up(session), started(session)) == (not is_lost, [])


def test_gaps_and_failures_are_logged_without_a_flood(caplog: pytest.LogCaptureFixture) -> None:
    session = joined(QUEUE, concurrency=50)
    deliver(session, range(50))
    for call in started(session):
        finish(session, call, ValueError())
    take(session, gap={"topic": "t", "to_offset": 9})
    assert ["gap" in text for text in caplog.messages] == [False] * 10 + [True]


def test_a_handler_that_obeys_its_signal_gets_no_traceback(caplog: pytest.LogCaptureFixture) -> None:
    session = joined(QUEUE, concurrency=2)
    deliver(session, range(2))
    calls = started(session)
    calls[0].event(threading.Event)
    session.work.stop()
    for call in calls:
        finish(session, call, InterruptedError())
    assert [bool(it.exc_info) for it in caplog.records] == [False, True]
