"""Three nodes, their clients, and a Prometheus that scrapes them."""

import contextlib
import http.client
import json
import os
import random
import socket
import struct
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SHIPPED = ROOT / "deploy/observability"
NODES = (1, 2, 3)
PATIENCE_SECONDS = 60
# Loopback needs no proxy, whatever the environment says.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def require(condition, message):
    if not condition:
        sys.exit(f"FAILED: {message}")


def wait_for(what, missing):
    """Waits until `missing` returns nothing."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            left = missing()
        except OSError as error:
            left = error
        if not left:
            return print(f"ok: {what}", flush=True)
        require(time.monotonic() < deadline, f"not within {PATIENCE_SECONDS} s: {what}: {left}")
        time.sleep(0.3)


def free_ports():
    """The first of eleven free ports in a row; those 1000 above are free too."""
    while True:
        first = random.randrange(10_000, 30_000)
        with contextlib.suppress(OSError):
            for port in [*range(first, first + 11), *range(first + 1000, first + 1011)]:
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port))
            return first


def field(number, value):
    """A protobuf field of less than 128 bytes."""
    return bytes([number << 3 | 2, len(value)]) + value


def repeat(step):
    """Takes a step four times a second, in the background."""

    def run():
        while True:
            # Calls may fail during faults. If all fail, the panels stay empty.
            with contextlib.suppress(OSError, http.client.HTTPException):
                step()
            time.sleep(0.25)

    threading.Thread(target=run, daemon=True).start()


class Stack:
    """Ports from the first on: Prometheus, three for clients, three for gossip, a collector that is down, and three for Kafka."""

    def __init__(self, kelda, work):
        self.kelda, self.work = kelda, work
        (work / "tier").mkdir()
        self.port = free_ports()
        self.processes, self.nodes = [], {}
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("KELDA_", "OTEL_"))}
        self.environment.update(OTEL_BSP_SCHEDULE_DELAY="500")

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for process in self.processes:
            process.kill()
            process.wait()
        for log in sorted(self.work.glob("*.log")) if failure else []:
            print(f"--- {log.name}", *log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)

    def address(self, offset):
        return f"127.0.0.1:{self.port + offset}"

    def spawn(self, name, *command, **options):
        with open(self.work / f"{name}.log", "a") as log:
            process = subprocess.Popen(command, cwd=self.work, env=self.environment, stdout=log, stderr=log, **options)
        self.processes.append(process)
        return process

    def start_node(self, n, floor="1MiB"):
        self.nodes[n] = self.spawn(
            f"node{n}", self.kelda, "serve", f"--node-id=node{n}", f"--data-dir=node{n}", "--workers=2",
            f"--port={self.port + n}", f"--cluster-port={self.port + 3 + n}", f"--kafka-port={self.port + 7 + n}",
            "--bootstrap-expect=3", "--seeds=" + ",".join(self.address(3 + other) for other in NODES),
            f"--free-floor-bytes={floor}", "--quotas=topic/limited:records-in=3", f"--otlp-endpoint=http://{self.address(7)}",
            f"--tier={self.work / 'tier'}",
        )

    def kill_node(self, n):
        self.nodes[n].kill()
        self.nodes[n].wait()

    def start_prometheus(self):
        """With the shipped configuration and rules; only addresses and intervals differ, and the nodes have the label of pods."""
        config = (SHIPPED / "prometheus.yml").read_text()
        for old, new in [("_interval: 15s", "_interval: 1s"), *((f"node{n}:8080", self.address(n)) for n in NODES)]:
            require(old in config, f"prometheus.yml lacks {old}")
            config = config.replace(old, new)
        config = config.replace("labels: {", "labels: {app_kubernetes_io_name: kelda, ")
        (self.work / "prometheus.yml").write_text(config)
        (self.work / "rules").symlink_to(SHIPPED / "rules")
        self.prometheus = self.spawn(
            "prometheus", "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=prometheus",
            f"--web.listen-address={self.address(0)}",
        )

    def run(self, *arguments):
        command = self.spawn("commands", self.kelda, *arguments, f"--server={self.address(1)}")
        require(command.wait(2 * PATIENCE_SECONDS) == 0, f"kelda {' '.join(arguments)}")

    def start_load(self, topic):
        """A producer stream, a consumer stream and unary produces at node 1, until the end."""
        server = f"--server={self.address(1)}"
        self.spawn("consumers", self.kelda, "consume", topic, "--follow", server)
        producer = self.spawn("producers", self.kelda, "produce", topic, server, stdin=subprocess.PIPE, bufsize=0)
        repeat(lambda: producer.stdin.write(b"streamed\n" * 3))
        self.keep_calling("ProduceService/Produce", field(1, topic.encode()) + field(3, field(1, field(2, b"unary"))))

    def start_groups(self, topic):
        """A reader of the log, a worker that acks, and one that settles nothing until its breaker trips."""
        for group, mode in [("readers", "log"), ("workers", "queue")]:
            self.spawn(group, self.kelda, "consume", topic, "--follow", f"--group={group}", f"--mode={mode}", f"--server={self.address(1)}")
        # lease_ms, attempts_max, retry_delay_ms and breaker_percent.
        config = bytes([1 << 3, 100, 2 << 3, 2, 3 << 3, 0, 6 << 3, 8])
        self.keep_calling("GroupService/Receive", field(1, b"failing") + field(2, field(1, topic.encode())) + field(5, config))

    def start_kafka_errors(self) -> None:
        """A Kafka client that keeps asking node 1 for a topic that does not exist."""
        # Metadata in version 1, with a correlation id, no client id, and one topic.
        request = struct.pack(">hhihih6s", 3, 1, 1, -1, 1, 6, b"absent")

        def ask() -> None:
            with socket.create_connection(("127.0.0.1", self.port + 8), timeout=5) as connection:
                connection.sendall(len(request).to_bytes(4, "big") + request)
                connection.recv(4096)

        repeat(ask)

    def keep_calling(self, method, message):
        call = urllib.request.Request(
            f"http://{self.address(1)}/kelda.v1.{method}",
            len(message).to_bytes(5, "big") + message,
            {"content-type": "application/grpc-web+proto"},
        )
        repeat(lambda: HTTP.open(call, timeout=5).read())

    def page(self, offset, path):
        with HTTP.open(f"http://{self.address(offset)}{path}", timeout=PATIENCE_SECONDS) as response:
            return response.read()

    def api(self, path, **parameters):
        """Asks Prometheus. A query that it cannot parse or run fails the test."""
        try:
            return json.loads(self.page(0, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]
        except urllib.error.HTTPError as error:
            # 503: it is still starting.
            require(error.code == 503, f"{parameters}: {error.read().decode()}")
            raise

    def holds(self, what, *queries):
        """Waits until each query has returned something."""
        left = list(queries)

        def missing():
            left[:] = [query for query in left if not self.api("query", query=query)["result"]]
            return left

        wait_for(what, missing)
