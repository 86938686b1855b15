"""Runs the programs of examples/workers against a broker, and checks their results: tests/outside/workers.py KELDA

The commands are those of their README.md. The Python workers call a relay, which loses the first commit or ack of each and
breaks its stream. No worker is killed, so every record must still be processed exactly once.
"""

import atexit
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

ROOT = Path(__file__).resolve().parents[2]
WORK = Path(tempfile.mkdtemp())
EXAMPLES = WORK / "examples/workers"
PATIENCE_SECONDS = 90
KEYS = 8
SETUP, RUNS = re.findall(r"```sh\n(.*?)```", (ROOT / "examples/workers/README.md").read_text(), re.DOTALL)
# Kinds of the messages that the relay has seen, by consumer group.
seen = Counter()
running = []


@atexit.register
def finish():
    for process in reversed(running):
        process.kill()
        process.wait()
    shutil.rmtree(WORK)


def check(holds, what):
    if not holds:
        raise AssertionError(what)


def wait_until(what, condition):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        check(time.monotonic() < deadline, f"waited in vain until {what}")
        time.sleep(0.1)


def spawn(command, name):
    """Processes of one name append to one file, which therefore has the order of their work."""
    with open(WORK / f"{name}.out", "a") as output, open(WORK / f"{name}.log", "a") as log:
        running.append(subprocess.Popen(command, cwd=EXAMPLES, stdout=output, stderr=log))
    return running[-1]


def start_broker():
    shutil.copytree(ROOT / "examples/workers", EXAMPLES)
    (WORK / "proto").symlink_to(ROOT / "proto")
    (WORK / "kelda").symlink_to(Path(sys.argv[1]).resolve())
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    os.environ["PATH"] = f"{WORK}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    os.environ["KELDA_SERVER"] = f"127.0.0.1:{port}"
    # With it, a line and its end are two writes, between which another worker could print.
    os.environ.pop("PYTHONUNBUFFERED", None)
    spawn(["kelda", "dev", "--ephemeral", "--port", str(port)], "broker")
    script = f"kelda cluster health --wait --timeout 50s\n{SETUP}"
    subprocess.run(["bash", "-euc", script], cwd=WORK, check=True, stdout=subprocess.DEVNULL)
    sys.path.insert(0, str(EXAMPLES))
    return os.environ["KELDA_SERVER"]


BROKER = start_broker()

# The README's commands have just generated these.
from kelda.v1 import consume_service_pb2_grpc as consume, group_service_pb2 as messages, group_service_pb2_grpc
from kelda.v1.dead_letter_pb2 import ListDeadLettersRequest

channel = grpc.insecure_channel(BROKER)
groups = group_service_pb2_grpc.GroupServiceStub(channel)


class Relay(consume.ConsumeServiceServicer):
    def Subscribe(self, requests, context):
        first = next(requests)
        seen[first.hello.group, "resume" if first.hello.resume_token else "join"] += 1

        def forward():
            yield first
            for request in requests:
                kind = request.WhichOneof("message")
                seen[first.hello.group, kind] += 1
                if kind in ("commit", "settle") and not first.hello.resume_token:
                    call.cancel()
                    return
                yield request

        call = consume.ConsumeServiceStub(channel).Subscribe(forward())
        try:
            yield from call
        except grpc.RpcError as error:
            is_broken = error.code() == grpc.StatusCode.CANCELLED
            context.abort(grpc.StatusCode.UNAVAILABLE if is_broken else error.code(), error.details())


class Group:
    """The workers of one line of the README."""

    def __init__(self, line, address):
        self.command = line.replace("127.0.0.1:8080", address).split()
        self.name = self.command[self.command.index(address) + 1]
        self.workers = []
        self.add()

    def add(self):
        self.workers.append(spawn(self.command, self.name))

    def describe(self):
        return groups.DescribeGroup(messages.DescribeGroupRequest(group=self.name), timeout=PATIENCE_SECONDS)

    def jobs(self):
        lines = (WORK / f"{self.name}.out").read_text().split("\n")[:-1]
        return [json.loads(line)["job"] for line in lines if line != "poison"]

    def wait_for(self, jobs):
        wait_until(f"{self.name} has done its jobs", lambda: set(self.jobs()) >= set(jobs))

    def stop_oldest(self):
        worker = self.workers.pop(0)
        check(worker.poll() is None, f"a worker of {self.name} has ended by itself")
        worker.terminate()
        check(worker.wait(PATIENCE_SECONDS) == 0, f"a worker of {self.name} fails at SIGTERM")
        check(len(self.describe().members) == len(self.workers), f"a worker of {self.name} has not left")

    def finish(self, jobs):
        self.wait_for(jobs)
        wait_until(f"{self.name} has no lag", lambda: not any(it.position.lag_records for it in self.describe().partitions))
        self.stop_oldest()
        check(sorted(self.jobs()) == jobs, f"{self.name} has done {self.jobs()}")
        print(f"ok: {self.name} does each job once, and stops at SIGTERM")


def produce(jobs):
    lines = "".join(f'{job % KEYS} {{"job": {job}}}\n' for job in jobs)
    subprocess.run(["kelda", "produce", "jobs", "-K", " "], input=lines.encode(), check=True, capture_output=True)


def configure(group, **config):
    groups.UpdateGroup(messages.UpdateGroupRequest(group=group, config=config), timeout=PATIENCE_SECONDS)


def poison(queue, by_key, shell):
    by_key.wait_for([1, 3])
    wait_until("the poison is retried", lambda: by_key.describe().counts.redeliveries)
    # In this order: on a slow machine, the poison may use up its attempts meanwhile.
    check(2 not in by_key.jobs() or by_key.describe().counts.redeliveries == 4, "job 2 has passed the poison of its key")
    for group in (queue, by_key, shell):
        group.wait_for([1])
        configure(group.name, retry_delay_ms=0)
    for group in (queue, by_key, shell):
        wait_until(f"{group.name} has a dead letter", lambda: group.describe().counts.dead_letters)
        letters = groups.ListDeadLetters(ListDeadLettersRequest(group=group.name)).dead_letters
        check([(it.record.key, it.attempts) for it in letters] == [(b"anna", 5)], f"{group.name} has {letters}")
    print("ok: the poison holds up its key and becomes a dead letter")


def main(relay):
    log, queue, by_key, shell = (Group(it, relay if it.startswith("python") else BROKER) for it in RUNS.splitlines())
    streaming = (log, queue, by_key)
    poison(queue, by_key, shell)
    shell.finish([1, 2, 3])
    for group in streaming:
        wait_until(f"{group.name} resumes", lambda: seen[group.name, "resume"])
        wait_until(f"{group.name} sends a heartbeat", lambda: seen[group.name, "heartbeat"])
        group.add()
    print("ok: workers resume and send heartbeats")

    produce(range(4, 50))
    wait_until("the partitions are shared", lambda: [it.partition_count for it in log.describe().members] == [2, 2])
    check(seen[log.name, "revoke_done"], "partitions have moved without the consent of their owner")
    for group in streaming:
        wait_until(f"{group.name} has two members", lambda: len(group.describe().members) == 2)
    produce(range(50, 150))
    for group in streaming:
        group.stop_oldest()
    produce(range(150, 200))
    for group in streaming:
        group.finish(list(range(1, 200)))
    for group in (log, by_key):
        for key in range(KEYS):
            jobs = [job for job in group.jobs() if job > 3 and job % KEYS == key]
            check(jobs == sorted(jobs), f"{group.name} has done the jobs of one key as {jobs}")
    print("ok: keys stay in order while members change")
    for program in EXAMPLES.glob("*worker.*"):
        check(len(program.read_text().splitlines()) < 100, f"{program.name} has 100 lines or more")


server = grpc.server(ThreadPoolExecutor(16))
consume.add_ConsumeServiceServicer_to_server(Relay(), server)
relay_port = server.add_insecure_port("127.0.0.1:0")
server.start()
try:
    main(f"127.0.0.1:{relay_port}")
except Exception:
    subprocess.run(["tail", "-n", "20", *WORK.glob("*.log")], stdout=sys.stderr)
    raise
finally:
    channel.close()
    server.stop(0)
