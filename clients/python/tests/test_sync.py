import asyncio
import inspect
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from broker import Broker, records_message, started

import kelda
from kelda import errors, sync
from kelda.v1.consume_service_pb2 import ConsumeGap, ConsumeResponse
from kelda.v1.group_pb2 import SETTLE_ACTION_ACK, SETTLE_ACTION_RELEASE
from kelda.v1.record_pb2 import LogRecord


@pytest.mark.parametrize("name", ["Admin", "Client", "Member", "Producer", "Reader", "KeyValue", "Table"])
def test_the_sync_face_is_complete(name: str) -> None:
    def api(kind: type) -> dict[str, object]:
        members = {key: it for key, it in inspect.getmembers(kind) if not key.startswith("_")}
        return {
            key: callable(it) and [(p.name, p.default) for p in inspect.signature(it).parameters.values()]
            for key, it in members.items()
        }

    assert api(getattr(sync, name)) == api(getattr(kelda, name))


def test_threads_share_a_producer(broker: Broker) -> None:
    values = [b"%d" % number for number in range(200)]

    def send(partition: int) -> list[int]:
        deliveries = [producer.send(value, partition=partition) for value in values]
        return [delivery.result().offset for delivery in deliveries]

    with sync.Client(broker.address) as client, ThreadPoolExecutor() as threads:
        producer = client.producer("t", buffer_bytes=300)
        assert list(threads.map(send, range(4))) == [list(range(200))] * 4
    assert all(broker.values(partition) == values for partition in range(4))
    assert "kelda" not in [thread.name for thread in threading.enumerate()]
    producer.close()
    with pytest.raises(errors.ClosedError):
        producer.send(b"late")


def test_another_thread_ends_a_reader_that_waits(broker: Broker) -> None:
    broker.scripts.append([started((0, 1)), records_message(0, 0, b"a")])
    with sync.Client(broker.address) as client, ThreadPoolExecutor() as threads:
        with client.reader("t", follow=True) as reader:
            assert (next(reader).value, str(reader.position)) == (b"a", "7:0=1")
            rest = threads.submit(lambda: list(reader))
        assert rest.result() == []


def test_handlers_run_at_once_and_may_use_the_client(broker: Broker) -> None:
    all_run = threading.Barrier(4, timeout=60)

    def handle(_: kelda.Record) -> None:
        client.admin.list_topics()
        all_run.wait()

    broker.queue.extend([LogRecord()] * 3)
    with sync.Client(broker.address) as client:
        client.member(handle, group="g", topics="t", mode="queue", concurrency=3)
        all_run.wait()
    assert broker.has_left


def test_a_handler_may_close_its_client(broker: Broker) -> None:
    closed = threading.Event()

    def handle(_: kelda.Record) -> None:
        client.close()
        closed.set()

    broker.queue.append(LogRecord())
    with sync.Client(broker.address) as client:
        member = client.member(handle, group="g", topics="t", mode="queue")
        closed.wait()
        member.wait()
    assert (broker.actions(), broker.has_left) == ([SETTLE_ACTION_ACK], True)


def test_a_second_close_waits_for_the_first(broker: Broker) -> None:
    with ThreadPoolExecutor() as threads, sync.Client(broker.address) as client:
        delivery = client.producer("t", linger=100).send(b"a")
        both = threading.Barrier(2, timeout=60)

        def close(_: int) -> bool:
            both.wait()
            client.close()
            return delivery.done()

        assert all(threads.map(close, range(2)))


def test_a_close_in_on_gap_is_refused_and_leaves_the_client_whole(broker: Broker) -> None:
    broker.scripts.append([started((0, 9)), ConsumeResponse(gap=ConsumeGap(to_offset=5))])
    with sync.Client(broker.address) as client:
        with pytest.raises(RuntimeError):
            next(client.reader("t", on_gap=lambda _: client.close()))
        assert [letter.offset for letter in client.admin.list_dead_letters("g")] == [0, 5]


def test_a_coroutine_that_never_ran_is_not_acked(broker: Broker) -> None:
    broker.queue.append(LogRecord())
    with sync.Client(broker.address) as client, pytest.raises(errors.WrongTypeError):
        client.member(lambda _: asyncio.sleep(0), group="g", topics="t", mode="queue").wait()
    assert broker.actions() == [SETTLE_ACTION_RELEASE]


def test_a_member_without_threads_leaves_instead_of_nacking_all(broker: Broker) -> None:
    broker.queue.extend([LogRecord()] * 3)
    with sync.Client(broker.address) as client:
        # Python does this when the main thread ends, though other threads go on.
        client._threads.shutdown()
        client.member(print, group="g", topics="t", mode="queue")
        while broker.queue and not broker.has_left:
            time.sleep(0.01)
    assert (len(broker.queue), broker.actions()) == (2, [SETTLE_ACTION_RELEASE])
