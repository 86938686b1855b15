import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from time import monotonic
from typing import TypeVar

import grpc

from kelda import errors
from kelda._log import Wait
from kelda._net.backoff import REFUSAL_PAUSE, Backoff
from kelda._net.credentials import Credentials, Metadata
from kelda._net.nodes import LARGE_UPLOAD_BYTES, Node, Nodes
from kelda._net.process import PROCESS
from kelda._net.silence import Default, Silence
from kelda._net.stream import Call, Request, Response, Stream
from kelda._net.traffic import LOOK_INTERVAL
from kelda.errors import KeldaError
from kelda.errors._base import protocol_error

T = TypeVar("T")

_OPEN_TIMEOUT = 10.0
# The broker gives no call more seconds. The largest message needs nearly as many on the slowest link.
_SLOW_CALL_TIMEOUT = 600.0
# After its last byte, a call on a slow link may take so many seconds more.
_SLOW_CALL_GRACE = 10.0
# A deadline that is too far ahead overflows in gRPC, and fails each attempt at once.
_TIMEOUT_MAX = 366 * 24 * 3600
_WITHOUT_EFFECT = (
    errors.NotReadyError,
    errors.NoCatalogLeaderError,
    errors.AuthUnavailableError,
    errors.TransactionConflictError,
    errors.TransactionAbortedError,
)
_UNKNOWN_OUTCOME = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)

DEFAULT_TIMEOUT: float = Default(60)


def may_have_effect(error: KeldaError) -> bool:
    """Whether an attempt that has failed with this retryable error may have had an effect."""
    return error.code in _UNKNOWN_OUTCOME and not isinstance(error, _WITHOUT_EFFECT)


class Transport:
    """Makes calls and opens streams on the nodes of a cluster."""

    def __init__(self, addresses: Sequence[str], credentials: Credentials, timeout: float) -> None:
        self.addresses = addresses
        self.timeout = min(timeout, _TIMEOUT_MAX)
        # Seconds for which a following reader or a watch tries to get its next stream.
        self.patience = math.inf if timeout is DEFAULT_TIMEOUT else self.timeout
        self._wait = Wait("a call")
        self._credentials = credentials
        self._nodes: Nodes | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_closed = False

    @property
    def nodes(self) -> Nodes:
        """The nodes. A channel belongs to the event loop that makes it, so they are made at the first use."""
        if self._is_closed:
            raise errors.ClosedError("the client is closed")
        self.check()
        if self._nodes is None:
            self._loop = asyncio.get_running_loop()
            with PROCESS.connecting(id(self)):
                self._nodes = Nodes(self.addresses, self._credentials)
        return self._nodes

    def check(self) -> None:
        """Refuses a caller whom no answer would reach."""
        PROCESS.check_fork()
        if self._nodes is not None and self._loop is not asyncio.get_running_loop():
            raise errors.UnsupportedRuntimeError(
                "the client belongs to another event loop: make one for each loop, or use kelda.sync"
            )

    def moved_at(self) -> float:
        """Returns when a slow link was last seen at work."""
        return -math.inf if (nodes := self._nodes) is None else nodes.moved_at()

    def outlasts(self, error: KeldaError) -> bool:
        """Whether a stream that has worked waits for the end of this refusal, as for that of an outage."""
        is_mendable = error.code == grpc.StatusCode.PERMISSION_DENIED or (
            error.code == grpc.StatusCode.UNAUTHENTICATED and self._credentials.is_renewable
        )
        return is_mendable and self.patience == math.inf

    async def close(self) -> None:
        """Ends all calls and streams. It drops the channels, because gRPC runs while there is one."""
        self._is_closed = True
        nodes, self._nodes = self._nodes, None
        if nodes is not None:
            try:
                await nodes.close()
            finally:
                PROCESS.users.discard(id(self))

    async def repeat(
        self,
        attempt: Callable[[Node, float], Awaitable[T]],
        backoff: Backoff | None = None,
        *,
        idempotent: bool = True,
        wait: Wait | None = None,
        timeout: float | None = None,
    ) -> T:
        """Makes attempts, each with a node and the deadline, while that may help.

        The owner of a stream gives its own `wait`, and ends that when the stream carries something.
        """
        began = monotonic()
        timeout = timeout or self.timeout
        deadline = Default(began + timeout) if isinstance(timeout, Default) else began + timeout
        backoff = backoff or Backoff()
        while True:
            node = None
            try:
                node = await self.nodes.pick(deadline, sure=not idempotent)
                result = await attempt(node, deadline)
                break
            except KeldaError as error:
                if self._nodes is not None:
                    self._nodes.check_trust()
                pause = backoff.pause(error, deadline - monotonic())
                if pause is None or (node is not None and may_have_effect(error) and not idempotent):
                    (wait or self._wait).end()
                    raise
                (wait or self._wait).failed(error, began)
            await asyncio.sleep(pause)
        node.has_answered = True
        if wait is None and backoff.failures:
            self._wait.succeeded()
        return result

    async def resume(self, attempt: Callable[[Node, float], Awaitable[T]], backoff: Backoff, wait: Wait) -> T:
        """As `repeat`, for the next stream of a watch, which also waits for a grant or new credentials."""
        while True:
            try:
                return await self.repeat(attempt, backoff, wait=wait, timeout=self.patience)
            except KeldaError as error:
                if not self.outlasts(error):
                    raise
                wait.refused(error)
            await asyncio.sleep(REFUSAL_PAUSE)

    async def call(
        self,
        method: Callable[[Node], "grpc.aio.UnaryUnaryMultiCallable[Request, Response]"],
        request: Request,
        *,
        idempotent: bool = True,
        timeout: float | None = None,
    ) -> Response:
        """Makes a unary call."""
        attempt = partial(self.call_once, method, request, idempotent=idempotent)
        return await self.repeat(attempt, idempotent=idempotent, timeout=timeout)

    async def call_once(
        self,
        method: Callable[[Node], "grpc.aio.UnaryUnaryMultiCallable[Request, Response]"],
        request: Request,
        node: Node,
        deadline: float,
        *,
        idempotent: bool = True,
    ) -> Response:
        """Makes one attempt of a unary call. A `Default` deadline waits while a slow link is at work."""
        if not idempotent and len(self.addresses) == 1 and request.ByteSize() >= LARGE_UPLOAD_BYTES:
            # An answer puts the next ping off. Behind the request, that would end the connection.
            await asyncio.wait([node.start_probe()], timeout=deadline - monotonic())
        is_soft = isinstance(deadline, Default)
        left = _SLOW_CALL_TIMEOUT if is_soft else max(deadline - monotonic(), 0.001)
        call, version = node.start(lambda it: method(node)(request, timeout=left, metadata=it))
        answer = asyncio.ensure_future(call)
        try:
            while (await asyncio.wait([answer], timeout=LOOK_INTERVAL))[1]:
                is_late = is_soft and _is_late(node, deadline)
                if is_late or (idempotent and self.nodes.is_outdone(node, request.ByteSize())):
                    raise node.silent()
            if answer.cancelled():
                raise errors.ClosedError("the client is closed")
            if (response := answer.result()) is None:
                raise protocol_error("an answer cannot be decoded")
            return response
        except grpc.aio.AioRpcError as cause:
            error = node.failed(cause, version)
            node.note_failed_upload(error, request.ByteSize())
            raise error from None
        finally:
            call.cancel()
            answer.cancel()

    async def open(
        self,
        node: Node,
        deadline: float,
        start: Callable[[Metadata], Call[Request, Response]],
        hello: Request | None = None,
    ) -> tuple[Stream[Request, Response], Response]:
        """Makes one attempt to open a stream. Returns it with its first message."""
        stream = Stream(node, *node.start(start))
        silence = Silence(node.traffic, _OPEN_TIMEOUT, monotonic())
        try:
            if hello is not None:
                stream.send(hello)
            while (first := await stream.receive(_next_look(deadline))) is None:
                if _is_late(node, deadline) or silence.is_over(monotonic()) or self.nodes.is_outdone(node):
                    raise node.silent()
        except BaseException:
            stream.cancel()
            raise
        return stream, first


def _is_late(node: Node, deadline: float) -> bool:
    if not isinstance(deadline, Default):
        return monotonic() >= deadline
    # The watch of the link needs some seconds.
    if monotonic() < deadline - _SLOW_CALL_GRACE or node.traffic.is_moving():
        return False
    return monotonic() >= max(deadline, node.traffic.moved_at + _SLOW_CALL_GRACE)


def _next_look(deadline: float) -> float:
    look_at = monotonic() + LOOK_INTERVAL
    return look_at if isinstance(deadline, Default) else min(look_at, deadline)
