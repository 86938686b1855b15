import asyncio
import contextvars
import inspect
import sys
import threading
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Concatenate, TypeVar

from kelda._client import Client as AsyncClient
from kelda._member.member import Handler
from kelda._member.member import Member as AsyncMember
from kelda._net.credentials import File, Tls
from kelda._record import Record
from kelda.errors._base import require
from kelda.sync._admin import Admin
from kelda.sync._portal import Face, Inner, P, Portal, described, like
from kelda.sync._streams import Member, Producer, Reader

T = TypeVar("T")


def _opening(
    method: Callable[Concatenate[AsyncClient, P], Awaitable[Inner]], face: Callable[[Portal, Inner], T]
) -> Callable[Concatenate["Client", P], T]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return face(self._portal, self._portal.run(lambda: method(self._inner, *args, **kwargs)))

    return described(call, method, {"return": face})


def _joining(
    method: Callable[Concatenate[AsyncClient, Handler, P], AsyncMember],
) -> Callable[Concatenate["Client", Callable[[Record], object], P], Member]:
    def call(
        self: "Client", handler: Callable[[Record], object], /, *args: P.args, **kwargs: P.kwargs
    ) -> Member:
        require(not inspect.iscoroutinefunction(handler), "the handler of a sync member must not be async")

        def handle(record: Record) -> Awaitable[object]:
            # The context carries the span of the record.
            context = contextvars.copy_context()
            try:
                running = self._threads.submit(context.run, _guarded, handler, record)
            except RuntimeError:
                # The pool ends with the main thread. To go on would nack every record into a dead letter.
                member.stop()
                raise
            return asyncio.wrap_future(running)

        member = method(self._inner, handle, *args, **kwargs)
        return Member(self._portal, self._portal.run(lambda: member))

    return described(call, method, {"return": Member, "handler": Callable[[Record], object]})


def _guarded(handler: Callable[[Record], object], record: Record) -> None:
    try:
        result = handler(record)
    except (StopIteration, SystemExit, KeyboardInterrupt) as error:
        # A future refuses the first, and the others would end the event loop of all clients.
        raise RuntimeError(f"the handler raised {error!r}") from error
    # Such as from a lambda around an async function. Its work is not done, so the record must not be acked.
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("the handler of a sync member must not return a coroutine")


class Client(Face[AsyncClient]):
    """The blocking face of `kelda.Client`, with the same arguments."""

    def __init__(
        self,
        servers: str | Sequence[str] = "127.0.0.1:8080",
        *,
        tls: Tls | None = None,
        token: str | None = None,
        token_file: File | None = None,
        timeout: float = 60.0,
    ) -> None:
        inner = AsyncClient(servers, tls=tls, token=token, token_file=token_file, timeout=timeout)
        super().__init__(Portal.acquire(), inner)
        # It starts a thread only when none is idle, so the concurrency of the members is the limit.
        self._threads = ThreadPoolExecutor(sys.maxsize, "kelda-handler")
        # A signal handler may interrupt one close with another.
        self._closing = threading.RLock()
        self._is_closed = False
        self.admin: Admin = Admin(self._portal, inner.admin)
        """Manages topics, consumer groups, quotas and the cluster."""

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @like(AsyncClient.close)
    def close(self) -> None:
        self._portal.check_thread()
        if self._inner._is_in_handler():
            self._portal.run(self._inner.close)
            return
        with self._closing:
            if self._is_closed:
                return
            self._is_closed = True
            try:
                self._portal.run(self._inner.close)
            finally:
                self._threads.shutdown(wait=False)
                self._portal.release()

    producer = _opening(AsyncClient.producer, Producer)
    reader = _opening(AsyncClient.reader, Reader)
    member = _joining(AsyncClient.member)
