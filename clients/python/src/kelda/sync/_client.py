import atexit
import sys
import threading
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Any, Concatenate, TypeVar

from kelda._client import Client as AsyncClient
from kelda._environment import connection
from kelda._member.handler import BatchHandler, Handler, Transform
from kelda._member.member import Member as AsyncMember
from kelda._net.credentials import File, Tls
from kelda._net.process import PROCESS
from kelda._net.transport import DEFAULT_TIMEOUT
from kelda._record import Record
from kelda._transaction import Output
from kelda.sync._admin import Admin
from kelda.sync._handlers import threaded
from kelda.sync._portal import Face, Inner, P, Portal, blocking, described, like
from kelda.sync._streams import Member, Producer, Reader
from kelda.sync._tables import KeyValue, Table

T = TypeVar("T")
PlainHandler = Callable[[Record], object] | BatchHandler[object] | Transform[Output | Sequence[Output]]

# The open clients that have had a member.
_JOINED: set["Client"] = set()
# Seconds that the end of the program waits for a member to leave, after its handlers have ended.
_EXIT_TIMEOUT = 5.0


def _opening(
    method: Callable[Concatenate[AsyncClient, P], Awaitable[Inner]], face: Callable[[Portal, Inner], T]
) -> Callable[Concatenate["Client", P], T]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return face(self._portal, self._portal.run(lambda: method(self._inner, *args, **kwargs)))

    return described(call, method, {"return": face})


def _joining(
    method: Callable[Concatenate[AsyncClient, Handler, P], AsyncMember],
) -> Callable[Concatenate["Client", PlainHandler, P], Member]:
    def call(self: "Client", handler: PlainHandler, /, *args: P.args, **kwargs: P.kwargs) -> Member:
        def adapt(function: Any, name: str) -> Any:
            if isinstance(function, BatchHandler | Transform):
                return replace(function, handler=adapt(function.handler, name))
            return threaded(function, name, self._threads, lambda: member.stop())

        for name in "on_assign", "on_revoke":
            if kwargs.get(name) is not None:
                kwargs[name] = adapt(kwargs[name], name)
        member: AsyncMember = method(self._inner, adapt(handler, "the handler"), *args, **kwargs)
        self._portal.run(lambda: member)
        _JOINED.add(self)
        return Member(self._portal, member)

    return described(call, method, {"return": Member, "handler": PlainHandler})


def _open_members() -> list[Member]:
    return [Member(client._portal, it) for client in list(_JOINED) for it in client._inner._members()]


def _stop_members() -> None:
    for member in _open_members():
        member.stop()


@atexit.register
def _close_members() -> None:
    for member in _open_members():
        # The member has logged its error.
        with suppress(Exception):
            member.close(_EXIT_TIMEOUT)


# Python waits for the threads of handlers before atexit, so their stop signal needs this earlier hook.
with suppress(AttributeError, RuntimeError):
    threading._register_atexit(_stop_members)  # type: ignore[attr-defined]


class Client(Face[AsyncClient]):
    """The blocking face of `kelda.Client`, with the same arguments."""

    def __init__(
        self,
        servers: str | Sequence[str] = "127.0.0.1:8080",
        *,
        tls: Tls | None = None,
        token: str | None = None,
        token_file: File | None = None,
        timeout: float = DEFAULT_TIMEOUT,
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

    @classmethod
    @like(AsyncClient.from_env)
    def from_env(
        cls,
        *,
        tls: Tls | None = None,
        token: str | None = None,
        token_file: File | None = None,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> "Client":
        return cls(**connection(tls, token, token_file), timeout=timeout)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @like(AsyncClient.close)
    def close(self) -> None:
        if PROCESS.is_forked:
            return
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
                _JOINED.discard(self)
                self._threads.shutdown(wait=False)
                self._portal.release()

    @like(AsyncClient.kv)
    def kv(self, topic: str) -> KeyValue:
        return KeyValue(self._portal, self._inner.kv(topic))

    append = blocking(AsyncClient.append)
    transact = blocking(AsyncClient.transact)
    add_job = blocking(AsyncClient.add_job)
    producer = _opening(AsyncClient.producer, Producer)
    reader = _opening(AsyncClient.reader, Reader)
    table = _opening(AsyncClient.table, Table)
    member = _joining(AsyncClient.member)
