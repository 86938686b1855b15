"""Runs the quick start against the broker at KELDA_SERVER, with this Python.

The arguments are the programs of the releases. If there are any, it also runs them and all examples.
"""

import json
import os
import queue
import re
import signal
import socket
import subprocess
import sys
import time
import uuid
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

import kelda
from kelda.v1.group_service_pb2 import RECORD_STATE_DONE
from kelda.v1.topic_service_pb2 import DeleteRecordsRequest, PartitionTrim

TIMEOUT = 120
PYTHON = (sys.executable, "-I", "-X", "dev")


def run(*arguments: str, expected: list[str]) -> None:
    """Runs a program, and checks its output."""
    done = subprocess.run([*PYTHON, *arguments], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    output = done.stdout + done.stderr
    assert done.returncode == 0, output
    assert not re.search("Warning|Traceback", done.stderr), output
    assert all(text in done.stdout for text in expected), output


def readme_block(heading: str) -> str:
    """Returns the first code block after a heading."""
    section = Path("README.md").read_text().split(f"\n## {heading}\n")[1]
    return section.split("```python\n")[1].split("```")[0]


def http(port: int, path: str, body: object = None) -> object:
    """Makes a GET, or a POST with a body."""
    data = None if body is None else json.dumps(body).encode()
    request = Request(f"http://127.0.0.1:{port}{path}", data, {"content-type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
        return json.load(response)


def run_fastapi() -> None:
    """Places an order, waits until it is shipped, and stops the service."""
    topic, order = f"python-orders-{uuid.uuid4().hex[:8]}", {"customer": "alice", "item": "tea"}
    # The socket listens already, so the first request waits for the service.
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port, descriptor = listener.getsockname()[1], listener.fileno()
        command = [*PYTHON, "-m", "uvicorn", "--app-dir", "examples", "--fd", str(descriptor)]
        service = subprocess.Popen(
            [*command, "--log-level", "warning", "fastapi_orders:app"],
            env={**os.environ, "ORDERS_TOPIC": topic},
            pass_fds=[descriptor],
            stdout=subprocess.PIPE,
            text=True,
        )
    try:
        assert http(port, "/orders", order) == {
            "partition": kelda.batch.partition_for(b"alice", 3),
            "offset": 0,
        }
        deadline = time.monotonic() + TIMEOUT
        while http(port, "/shipped") != [order]:
            assert time.monotonic() < deadline, "the order was not shipped"
            time.sleep(0.05)
        service.terminate()
        output, _ = service.communicate(timeout=TIMEOUT)
    finally:
        service.kill()
    # After its shutdown, uvicorn raises the signal again.
    assert service.returncode in (0, -signal.SIGTERM), service.returncode
    assert output == "shipped tea to alice\nclosed\n", output
    with kelda.sync.Client(os.environ.get("KELDA_SERVER", "127.0.0.1:8080")) as client:
        group = client.admin.describe_group(f"{topic}-ship")
        assert (len(group.members), group.counts.acked) == (0, 1), group


def run_test_broker() -> None:
    """Uses a throw-away broker for sync batches and callbacks, and for the calls that explain records."""
    events: queue.Queue[list[Any]] = queue.Queue()
    with kelda.testing.Broker() as broker, kelda.sync.Client(broker.address) as client:
        topic = client.admin.create_topic("t")
        producer = client.producer("t")
        producer.send("first").result()
        with client.member(
            kelda.BatchHandler(events.put), group="g", topics="t", on_assign=events.put, on_revoke=events.put
        ):
            (partition,), (record,) = events.get(timeout=TIMEOUT), events.get(timeout=TIMEOUT)
        assert (record.text(), record.epoch, events.get_nowait()) == ("first", partition.epoch, [partition])
        assert client.admin.describe_record("g", "t", 0, 0, topic_id=topic.id).state == RECORD_STATE_DONE
        producer.send("second").result()
        trim = DeleteRecordsRequest(topic="t", partitions=[PartitionTrim(before_offset=2)])
        assert [(it.group, it.records) for it in client.admin.preview_trim(trim)] == [("g", 1)]
    with socket.socket() as probe:
        assert probe.connect_ex(("127.0.0.1", int(broker.address.split(":")[1]))), "the broker still runs"


if __name__ == "__main__":
    assert Path(kelda.__file__).is_relative_to(Path(sys.prefix).resolve()), (
        "kelda is not the installed package"
    )
    assert Path(kelda.__file__).with_name("py.typed").exists()
    run("-c", readme_block("Quick start"), expected=["stored at offset", "b'hello'"])
    if releases := sys.argv[1:]:
        run("-c", readme_block("Without asyncio"), expected=["stored at offset", "handled b'hello'"])
        tasks = ["offset 0", "order 99", "resumed at", "audited", "shipped", "exists already"]
        run("examples/tasks.py", expected=tasks)
        run_fastapi()
        run_test_broker()
        for program in releases:
            run(program, expected=["has passed"])
        print("python: the quick starts, the tasks, the FastAPI service and the programs of releases work")
