import asyncio
from contextlib import suppress
from time import monotonic
from typing import Generic, TypeVar, cast

import grpc
from google.protobuf.message import Message

from kelda._net.nodes import Node
from kelda._net.silence import Patience, Silence
from kelda._net.status_guard import guard_status
from kelda._net.wakeup import Wakeup
from kelda.errors import ClosedError, KeldaError, UnavailableError

Request = TypeVar("Request", bound=Message)
Response = TypeVar("Response", bound=Message)
Call = grpc.aio.UnaryStreamCall[Request, Response] | grpc.aio.StreamStreamCall[Request, Response]


class Stream(Generic[Request, Response]):
    """A stream that its owner polls. It reads one message ahead, and wakes the owner when that has come."""

    def __init__(self, node: Node, call: Call[Request, Response], credentials_version: int) -> None:
        self.node = node
        self._call = call
        self._credentials_version = credentials_version
        self._wakeup = Wakeup()
        # The owners bound it by their windows.
        self._outgoing: asyncio.Queue[Request | None] = asyncio.Queue()
        self._writing = None
        if isinstance(call, grpc.aio.StreamStreamCall):
            guard_status(call)
            self._writing = asyncio.create_task(self._write(call))
        self._reading = self._read_ahead()

    @property
    def is_drained(self) -> bool:
        """Whether the transport has taken all messages."""
        return self._outgoing.empty()

    def notify(self, wakeup: Wakeup) -> None:
        """Wakes this owner from now on."""
        self._wakeup = wakeup

    def send(self, message: Request) -> None:
        """Queues a message. `poll` reports a failure."""
        self._outgoing.put_nowait(message)

    def poll(self) -> Response | None:
        """Returns the next message if it has come. Raises `KeldaError` at the end of the stream, also OK."""
        if not self._reading.done():
            return None
        if self._reading.cancelled():
            raise ClosedError("the client is closed")
        result = self._reading.result()
        if isinstance(result, KeldaError):
            raise result
        self._reading = self._read_ahead()
        return result

    async def receive(self, until: float) -> Response | None:
        """Waits for the next message, or until that moment of the monotonic clock."""
        while (message := self.poll()) is None and monotonic() < until:
            await self._wakeup.wait(until)
        return message

    async def expect(self, limit: float, patience: Patience) -> Response:
        """Waits for the next message. Raises `KeldaError` after so many seconds without a sign of life."""
        silence = Silence(self.node.traffic, limit, monotonic(), patience)
        while (message := await self.receive(silence.next_at(monotonic()))) is None:
            if silence.is_over(monotonic()):
                raise self.node.silent()
        silence.heard(monotonic())
        return message

    async def finish(self, timeout: float) -> None:
        """Closes this side, and waits for the broker to close its own."""
        self._outgoing.put_nowait(None)
        until = monotonic() + timeout
        with suppress(KeldaError):
            while monotonic() < until:
                await self.receive(until)

    def cancel(self) -> None:
        """Resets the stream. Unlike `finish`, this does not make a member leave."""
        self._call.cancel()
        self._reading.cancel()
        if self._writing is not None:
            self._writing.cancel()

    def _read_ahead(self) -> asyncio.Task[Response | KeldaError]:
        task = asyncio.create_task(self._read())
        task.add_done_callback(lambda _: self._wakeup.set())
        return task

    async def _read(self) -> Response | KeldaError:
        try:
            message = await self._call.read()
        except grpc.aio.AioRpcError as cause:
            return self.node.failed(cause, self._credentials_version)
        if isinstance(message, Message):
            return cast(Response, message)
        return UnavailableError(f"{self.node.address} ended the stream")

    async def _write(self, call: grpc.aio.StreamStreamCall[Request, Response]) -> None:
        # The read learns why the stream has ended.
        with suppress(grpc.aio.AioRpcError, grpc.aio.InternalError, asyncio.InvalidStateError):
            while (message := await self._outgoing.get()) is not None:
                await call.write(message)
            await call.done_writing()
