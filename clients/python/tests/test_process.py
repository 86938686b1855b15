"""Whole programs: their end, their forks, and gevent."""

import os
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import pytest
from broker import Broker, status

import kelda
from kelda import errors
from kelda.v1.group_pb2 import SETTLE_ACTION_RELEASE
from kelda.v1.record_pb2 import LogRecord

PRELUDE = """
import asyncio, multiprocessing, os, sys, threading, time, kelda
SERVER = sys.argv[1]
# A busy machine could miss the real timeouts.
kelda._net.process._SHUTDOWN_TIMEOUT = kelda.sync._client._EXIT_TIMEOUT = 60
def start(function):
    child = multiprocessing.get_context("fork").Process(target=function)
    child.start()
    return child
def status_of(child):
    child.join()
    return child.exitcode
def send(client=None, partition=1):
    producer = (client or kelda.sync.Client(SERVER)).producer("t", linger=100)
    for _ in range(3):
        producer.send(b"x", partition=partition)
async def send_async():
    producer = await kelda.Client(SERVER).producer("t", linger=100)
    for _ in range(3):
        await producer.send(b"x", partition=1)
"""
ENDINGS = ["send()", "asyncio.run(send_async())", "sys.exit(status_of(start(send)))"]


def run(broker: Broker, program: str, exit_status: int = 0, first: str = "") -> str:
    done = subprocess.run(
        [sys.executable, "-c", first + PRELUDE + dedent(program), broker.address],
        env={**os.environ, "PYTHONPATH": str(Path(kelda.__file__).parents[1])},
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
    )
    assert done.returncode == exit_status, done.stderr
    return done.stderr


@pytest.mark.parametrize("program", ENDINGS)
def test_the_end_of_a_program_stores_its_records(broker: Broker, program: str) -> None:
    run(broker, program)
    assert broker.values(1) == [b"x"] * 3


@pytest.mark.parametrize("program", ENDINGS)
def test_the_end_of_a_program_reports_a_loss(broker: Broker, program: str) -> None:
    broker.faults.append(status(errors.InvalidFieldError))
    assert "3 records for t may be lost" in run(broker, program, exit_status=1)


def test_the_end_of_a_program_stops_a_handler_and_costs_no_attempt(broker: Broker) -> None:
    broker.queue.append(LogRecord())
    program = """
        running = threading.Event()
        def handle(record):
            running.set()
            kelda.sync.stop_signal().wait()
            raise InterruptedError
        kelda.sync.Client(SERVER).member(handle, group="g", topics="t", mode="queue")
        running.wait()
    """
    run(broker, program)
    assert (broker.actions(), broker.has_left) == ([SETTLE_ACTION_RELEASE], True)


def test_a_child_may_use_a_client_if_its_parent_has_no_connection(broker: Broker) -> None:
    program = """
        preloaded = kelda.sync.Client(SERVER)
        with kelda.sync.Client(SERVER) as closed:
            send(closed)
        assert status_of(start(lambda: send(preloaded, 2))) == 0
        send(preloaded, 3)
    """
    run(broker, program)
    assert [len(broker.values(partition)) for partition in (1, 2, 3)] == [3, 3, 3]


def test_a_child_of_a_connected_parent_is_refused_and_others_are_unharmed(broker: Broker) -> None:
    program = """
        client = kelda.sync.Client(SERVER)
        producer = client.producer("t", linger=100)
        delivery = producer.send(b"x", partition=1)
        for call in lambda: producer.send(b"y"), delivery.result, client.admin.list_topics, kelda.Client:
            assert status_of(start(call)) == 1
        assert status_of(start(lambda: (producer.close(), client.close()))) == 0
        assert not any(map(status_of, [start(lambda: time.sleep(0.05)) for _ in range(10)]))
        assert "GRPC_ENABLE_FORK_SUPPORT" not in os.environ
    """
    output = run(broker, program)
    assert (output.count("UnsupportedRuntimeError: "), broker.values(1)) == (4, [b"x"])
    assert "fork() handlers" not in output


@pytest.mark.parametrize("thread", [True, False])
def test_gevent_is_refused_at_once(broker: Broker, thread: bool) -> None:
    patch = f"from gevent import monkey; monkey.patch_all(thread={thread})"
    assert "UnsupportedRuntimeError: gevent" in run(broker, "send()", exit_status=1, first=patch)
