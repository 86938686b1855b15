"""A bucket of SeaweedFS on loopback, and a proxy that counts and delays its requests."""

import collections
import contextlib
import fcntl
import http.client
import json
import os
import socket
import socketserver
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from brokers import free_port, listening, wait_until
from programs import TARGET
from servers import Command

LOCATION = "s3://bench/tier"
KEY = "bench"
# A real store does not share the disk of a node.
MEMORY = "/dev/shm"
SERVICES = ("master", "volume", "filer", "s3")
SETTINGS = """-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none
    -master.volumeSizeLimitMB=4096 -volume.max=100 -volume.minFreeSpace=1MiB -filer.localSocket=filer.sock
    -s3 -s3.config=users.json -s3.port.iceberg=0 -s3.localSocket=s3.sock"""
USER = {"name": KEY, "credentials": [{"accessKey": KEY, "secretKey": KEY}], "actions": ["Read", "List", "Write"]}
PIPE_BYTES = 1 << 20


def succeeds(port: int, method: str, path: str, body: bytes | None = None) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        try:
            connection.request(method, path, body)
            return connection.getresponse().status < http.HTTPStatus.MULTIPLE_CHOICES
        except ConnectionError:
            return False


def environment(port: int) -> Command:
    """The start of a command that uses the store on this port, and none of the caller's settings for AWS."""
    keys = (f"AWS_{name}={KEY}" for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY"))
    files = (f"AWS_{name}_FILE={os.devnull}" for name in ("CONFIG", "SHARED_CREDENTIALS"))
    return ["env", "-i", f"AWS_ENDPOINT_URL=http://127.0.0.1:{port}", *keys, *files]


@contextlib.contextmanager
def seaweed() -> Iterator[int]:
    """Gives the port for S3."""
    # The kernel may offer a free port twice.
    free: set[int] = set()
    while len(free) < 2 * len(SERVICES):
        free.add(free_port())
    ports = {f"{service}.{kind}": free.pop() for service in SERVICES for kind in ("port", "port.grpc")}
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=MEMORY))
        Path(directory, "users.json").write_text(json.dumps({"identities": [USER]}))
        # No flag moves these into its directory.
        for it in SERVICES:
            stack.callback(Path(f"/tmp/seaweedfs-{it}-grpc-{ports[f'{it}.port.grpc']}.sock").unlink, missing_ok=True)
        command = ["env", "-iC", directory, f"TMPDIR={directory}", TARGET / "seaweedfs/bin/weed", *SETTINGS.split()]
        stack.enter_context(listening([*command, *(f"-{it}={port}" for it, port in ports.items())], ports["s3.port"]))
        wait_until(lambda: succeeds(ports["filer.port"], "PUT", "/buckets/bench/probe", b"probe"), "the bucket exists")
        # Large puts stall until the bucket has all seven volumes, about 15 s after the start.
        wait_until(Path(directory, "bench_7.dat").exists, "the bucket has its volumes")
        yield ports["s3.port"]


class Proxy(socketserver.ThreadingTCPServer):
    """Counts the requests by their method, and the `bytes` of the responses."""

    daemon_threads = True
    request_queue_size = 1024

    def __init__(self, store_port: int) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.port, self.store_port = self.server_address[1], store_port
        self.delay_seconds = 0.0
        self._counts: collections.Counter[str] = collections.Counter()
        self._lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def count(self, **amounts: int) -> None:
        with self._lock:
            self._counts.update(amounts)

    def take_counts(self) -> collections.Counter[str]:
        with self._lock:
            counts, self._counts = self._counts, collections.Counter()
        return counts


class Connection(socketserver.StreamRequestHandler):
    """Passes requests on unchanged, so that their signatures hold."""

    server: Proxy
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with socket.create_connection(("127.0.0.1", self.server.store_port)) as store:
            store.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = threading.Thread(target=self.pass_responses, args=[store], daemon=True)
            responses.start()
            with contextlib.suppress(OSError):
                self.pass_requests(store)
            with contextlib.suppress(OSError):
                store.shutdown(socket.SHUT_RDWR)
            responses.join()

    def pass_requests(self, store: socket.socket) -> None:
        head, length = b"", 0
        for line in self.rfile:
            head += line
            if line.lower().startswith(b"content-length:"):
                length = int(line.partition(b":")[2])
            elif line == b"\r\n":
                self.server.count(requests=1, **{head.split()[0].decode(): 1})
                time.sleep(self.server.delay_seconds)
                store.sendall(head + self.rfile.read(length))
                head, length = b"", 0

    def pass_responses(self, store: socket.socket) -> None:
        """The kernel moves the bytes without a copy, since the proxy shares the cores with the node."""
        source, sink = os.pipe()
        with contextlib.suppress(PermissionError):
            fcntl.fcntl(sink, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        with contextlib.suppress(OSError):
            while left := os.splice(store.fileno(), sink, PIPE_BYTES):
                self.server.count(bytes=left)
                while left:
                    left -= os.splice(source, self.connection.fileno(), left)
            self.connection.shutdown(socket.SHUT_RDWR)
        os.close(source)
        os.close(sink)
