"""A slow link with a long round trip, which all connections of one client share."""

import asyncio
import contextlib
import socket
import time
from collections.abc import Coroutine
from typing import Any, Self

from checks import cancel

# 256 kbit/s.
BYTES_PER_SECOND = 32_000
ROUND_TRIP_SECONDS = 0.6
# The queue before the bottleneck. All further bytes wait in the socket of their sender, as on a real link.
QUEUE_SECONDS = 0.25
PACKET_BYTES = 1400
BUFFER_BYTES = 16_384
# The share of the bytes at each end of a transfer that may be handshakes, requests and heartbeats.
MARGIN = 0.02

# Bytes and their time of arrival. No bytes end the connection.
type InFlight = asyncio.Queue[tuple[bytes, float]]


def narrow_socket() -> socket.socket:
    """With the huge segments of loopback, the kernel would take megabytes from the peer at once."""
    it = socket.socket()
    it.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    it.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, PACKET_BYTES)
    it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    it.setblocking(False)
    return it


class Direction:
    """Carries the bytes of one direction, and accounts for its time."""

    def __init__(self) -> None:
        self.free_at = 0.0
        self.carried = 0
        # The bytes that were carried before each pause, and its seconds.
        self.pauses: list[tuple[int, float]] = []

    def reset(self) -> None:
        self.carried, self.pauses = 0, []

    def goodput(self, useful_bytes: int) -> float:
        """The share of the rate that has served these bytes. Repeats and pauses lower it."""
        idle = sum(seconds for at, seconds in self.pauses if MARGIN < at / self.carried < 1 - MARGIN)
        return useful_bytes / (self.carried + idle * BYTES_PER_SECOND)

    async def carry(self, source: socket.socket, target: socket.socket) -> None:
        in_flight: InFlight = asyncio.Queue()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._take(source, in_flight))
            tasks.create_task(self._deliver(in_flight, target))

    async def _take(self, source: socket.socket, in_flight: InFlight) -> None:
        lateness = 0.0
        while data := await asyncio.get_running_loop().sock_recv(source, 3 * PACKET_BYTES):
            # The link makes up for the time that a busy machine has kept the runner waiting.
            start = max(self.free_at, time.monotonic() - lateness)
            if start > self.free_at:
                self.pauses.append((self.carried, start - self.free_at))
            self.free_at = start + len(data) / BYTES_PER_SECOND
            self.carried += len(data)
            in_flight.put_nowait((data, self.free_at + ROUND_TRIP_SECONDS / 2))
            due = max(start, self.free_at - QUEUE_SECONDS)
            await asyncio.sleep(due - time.monotonic())
            lateness = time.monotonic() - due
        in_flight.put_nowait((b"", time.monotonic() + ROUND_TRIP_SECONDS / 2))

    @staticmethod
    async def _deliver(in_flight: InFlight, target: socket.socket) -> None:
        while True:
            data, arrival = await in_flight.get()
            await asyncio.sleep(arrival - time.monotonic())
            if not data:
                return target.shutdown(socket.SHUT_WR)
            await asyncio.get_running_loop().sock_sendall(target, data)


class SlowLink:
    """Has one port for each target."""

    def __init__(self, target_ports: list[int]) -> None:
        self.target_ports = target_ports
        self.up, self.down = Direction(), Direction()
        self.addresses: list[str] = []
        self.tasks: set[asyncio.Task[None]] = set()

    def start(self) -> Self:
        for port in self.target_ports:
            listener = narrow_socket()
            listener.bind(("127.0.0.1", 0))
            listener.listen()
            self.addresses.append(f"127.0.0.1:{listener.getsockname()[1]}")
            self._spawn(self._accept(listener, port))
        return self

    async def close(self) -> None:
        await cancel(self.tasks)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self.tasks.discard)

    async def _accept(self, listener: socket.socket, port: int) -> None:
        with listener:
            while True:
                client, _ = await asyncio.get_running_loop().sock_accept(listener)
                self._spawn(self._serve(client, port))

    async def _serve(self, client: socket.socket, port: int) -> None:
        with client, narrow_socket() as broker, contextlib.suppress(OSError):
            # The handshake of TCP.
            await asyncio.sleep(ROUND_TRIP_SECONDS)
            await asyncio.get_running_loop().sock_connect(broker, ("127.0.0.1", port))
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self.up.carry(client, broker))
                tasks.create_task(self.down.carry(broker, client))
