import asyncio
import concurrent.futures
import inspect
import os
import selectors
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from types import GenericAlias
from typing import Any, ClassVar, Concatenate, Generic, ParamSpec, TypeVar, get_args

from kelda._net.process import PROCESS
from kelda._resource import cancel
from kelda.errors import ClosedError, UnsupportedRuntimeError

T = TypeVar("T")
Inner = TypeVar("Inner")
P = ParamSpec("P")


class Portal:
    """An event loop on a thread. Clients share it, because the loops of a process race for gRPC's events."""

    _lock = threading.Lock()
    _shared: ClassVar["Portal | None"] = None

    def __init__(self) -> None:
        self._users = 0
        # They start with the first call, so that an unused client survives a fork.
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._inherited: list[object] = []

    @classmethod
    def after_fork(cls) -> None:
        """Forgets the thread, which a child does not have."""
        cls._lock = threading.Lock()
        if (portal := cls._shared) is not None:
            # The loop must never be closed here: the parent shares its selector.
            portal._inherited.append(portal._loop)
            portal._loop = portal._thread = None

    @classmethod
    def acquire(cls) -> "Portal":
        """Returns the shared portal. Each call needs one `release`."""
        with cls._lock:
            cls._shared = cls._shared or Portal()
            cls._shared._users += 1
            return cls._shared

    def release(self) -> None:
        """Ends the thread after its last user."""
        with self._lock:
            self._users -= 1
            if self._users:
                return
            Portal._shared = None
        if self._loop is None or self._thread is None:
            return
        asyncio.run_coroutine_threadsafe(self._end_tasks(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def check_thread(self) -> None:
        """Refuses a caller on the loop's own thread, which would wait for itself."""
        if threading.current_thread() is self._thread:
            raise RuntimeError("a callback of the client must not make a blocking call of the client")

    def run(self, start: Callable[[], Awaitable[T]]) -> T:
        """Awaits something on the loop. An interrupt of the caller, such as Ctrl-C, cancels it."""
        PROCESS.check()
        self.check_thread()

        async def call() -> T:
            return await start()

        with self._lock:
            if not self._users:
                raise ClosedError("the client is closed")
            if self._loop is None:
                loop = _new_loop()
                self._thread = threading.Thread(target=loop.run_forever, name="kelda", daemon=True)
                self._thread.start()
                self._loop = loop
            future = asyncio.run_coroutine_threadsafe(call(), self._loop)
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise ClosedError("the client is closed") from None
        finally:
            future.cancel()

    def soon(self, callback: Callable[[], object]) -> None:
        """Calls a function on the loop, if that still runs. It takes no lock, so a signal handler may too."""
        if self._loop is not None:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(callback)

    async def _end_tasks(self) -> None:
        await cancel(*(task for task in asyncio.all_tasks() if task is not asyncio.current_task()))


def _new_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    # The selector of gevent belongs to the thread that made it, even if the threads are not patched.
    is_green = selectors.DefaultSelector.__module__.startswith("gevent")
    if is_green and isinstance(loop, asyncio.SelectorEventLoop):
        loop.close()
        raise UnsupportedRuntimeError(
            "gevent has replaced the selector that kelda.sync needs: use a worker with real threads"
        )
    return loop


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=Portal.after_fork)


class Face(Generic[Inner]):
    """The blocking face of an object that lives on the loop."""

    def __init__(self, portal: Portal, inner: Inner) -> None:
        """@private"""  # noqa: D415
        self._portal = portal
        self._inner = inner


def described(twin: T, method: Callable[..., Any], types: Mapping[str, object]) -> T:
    """Gives a method the docs and the signature of its async twin, with some other types.

    `functools.wraps` would make the API docs show it as async.
    """
    signature = inspect.signature(method)
    parameters = [
        it.replace(annotation=types.get(it.name, it.annotation)) for it in signature.parameters.values()
    ]
    result = types.get("return", signature.return_annotation)
    vars(twin)["__signature__"] = signature.replace(parameters=parameters, return_annotation=result)
    twin.__doc__ = method.__doc__
    return twin


def blocking(
    method: Callable[Concatenate[Inner, P], Awaitable[T]],
) -> Callable[Concatenate[Face[Inner], P], T]:
    """Makes a blocking method with the signature and the docs of an async one."""

    def call(self: Face[Inner], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._portal.run(lambda: method(self._inner, *args, **kwargs))

    return described(call, method, {})


def iterating(
    method: Callable[Concatenate[Inner, P], AsyncIterator[T]],
) -> Callable[Concatenate[Face[Inner], P], Iterator[T]]:
    """Makes a generator of an async one. The loop closes that when the caller drops it."""

    def call(self: Face[Inner], /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        items = method(self._inner, *args, **kwargs)
        while (item := self._portal.run(lambda: anext(items, None))) is not None:
            yield item

    return described(
        call, method, {"return": GenericAlias(Iterator, get_args(method.__annotations__["return"]))}
    )


def like(method: Callable[..., Any]) -> Callable[[T], T]:
    """Gives a method the docs of its async twin."""

    def decorate(twin: T) -> T:
        twin.__doc__ = method.__doc__
        return twin

    return decorate
