"""Whether gRPC can work in this process. Its threads survive neither a fork nor the patches of gevent."""

import gc
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from kelda.errors import UnsupportedRuntimeError

_FORK_SUPPORT = "GRPC_ENABLE_FORK_SUPPORT"
_SHUTDOWN_TIMEOUT = 2.0


class _Process:
    def __init__(self) -> None:
        # The process is a fork of one in which gRPC ran.
        self.is_forked = False
        # The transports that have channels.
        self.users: set[int] = set()
        self._has_connected = self._has_garbage = self._had_threads = False

    def check_fork(self) -> None:
        """Refuses a process that has inherited the state of gRPC without its threads."""
        if self.is_forked:
            raise UnsupportedRuntimeError(
                "this process was forked while gRPC ran in its parent: first use the client after the fork, "
                "close all clients before the fork, or start the process with the method spawn"
            )

    def check(self) -> None:
        """Refuses a process in which calls would hang."""
        self.check_fork()
        gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
        if (gevent and gevent.is_module_patched("threading")) or (
            eventlet and eventlet.is_monkey_patched("thread")
        ):
            raise UnsupportedRuntimeError(
                "gevent or eventlet has replaced the threads that gRPC needs: use a worker with real threads"
            )

    @contextmanager
    def connecting(self, user: int) -> Iterator[None]:
        """Surrounds the making of channels.

        gRPC's fork handlers do not support asyncio: they abort children that never use it. It reads their
        switch once, so the variable need not stay for other programs to inherit.
        """
        self.check()
        is_ours = not self._has_connected and _FORK_SUPPORT not in os.environ
        self._has_connected = self._has_garbage = True
        self.users.add(user)
        if is_ours:
            os.environ[_FORK_SUPPORT] = "0"
        try:
            yield
        finally:
            if is_ours:
                os.environ.pop(_FORK_SUPPORT, None)

    def before_fork(self) -> None:
        """Lets gRPC shut down if all clients are closed, so that the child can start it again."""
        if self._has_garbage and not self.users:
            self._has_garbage = False
            # gRPC runs until its last call is freed, and calls are in reference cycles.
            gc.collect()
            until = time.monotonic() + _SHUTDOWN_TIMEOUT
            while not _has_poller() and _has_engine() and time.monotonic() < until:
                time.sleep(0.005)
        self._had_threads = bool(self.users) or _has_poller() or (self._has_connected and _has_engine())

    def after_fork(self) -> None:
        """Runs in the child. A server that forks in C may have skipped `before_fork`."""
        self.is_forked |= self._had_threads or self._has_garbage


def _has_poller() -> bool:
    return any("_poll_wrapper" in thread.name for thread in threading.enumerate())


def _has_engine() -> bool:
    """Whether native threads of gRPC run. Only Linux tells."""
    with suppress(OSError):
        for task in Path("/proc/self/task").iterdir():
            with suppress(OSError):
                if (task / "comm").read_bytes().startswith((b"event_engine", b"grpc_")):
                    return True
    return False


PROCESS = _Process()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=PROCESS.before_fork, after_in_child=PROCESS.after_fork)
