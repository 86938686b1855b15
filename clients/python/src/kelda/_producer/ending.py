"""The end of a program that has not closed its producers."""

import asyncio
import atexit
import os
import sys
import time
from contextlib import suppress

from kelda._producer.sender import EXIT_TIMEOUT, Sender


class _Ending:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Starts without producers: those of a parent process are not the business of its child."""
        self.senders: dict[Sender, asyncio.AbstractEventLoop] = {}
        self.has_begun = self._has_finalizer = self._has_lost = False

    def watch(self, sender: Sender) -> None:
        """Takes a producer that has opened."""
        self.senders[sender] = asyncio.get_running_loop()
        children = sys.modules.get("multiprocessing.util")
        if children and not self._has_finalizer and children.process.parent_process() is not None:
            # A forked child of multiprocessing drops the exit handlers of its parent.
            self._has_finalizer = True
            children.Finalize(None, self._end_child, exitpriority=-1000)

    def end(self) -> None:
        """Runs at exit."""
        if not self._flush():
            self._has_lost = True
            _fail_at_exit()

    def _end_child(self) -> None:
        self.end()
        if self._has_lost and sys.modules["multiprocessing"].get_start_method() != "spawn":
            # After this handler, a forked child would call os._exit with the status of its function.
            os._exit(1)

    def _flush(self) -> bool:
        """Returns whether all is stored. The producers stay open for exit handlers that run later."""
        self.has_begun = True
        senders, self.senders = self.senders, {}
        running = {sender: loop for sender, loop in senders.items() if loop.is_running()}
        for sender, loop in running.items():
            loop.call_soon_threadsafe(sender.press)
        start = time.monotonic()
        with suppress(KeyboardInterrupt):
            while any(_is_at_work(sender, start) for sender in running):
                time.sleep(0.005)
        is_stored = True
        for sender in senders:
            if count := sender.pending_records() + sender.losses.records:
                is_stored = False
                cause = sender.losses.error() or "the program ended before their acks"
                text = f"kelda: {count} records for {sender.topic} may be lost; close the producer: {cause}"
                print(text, file=sys.stderr, flush=True)
        return is_stored


def _is_at_work(sender: Sender, start: float) -> bool:
    return (
        sender.pending_records() > 0 and time.monotonic() < max(start, sender.progressed_at()) + EXIT_TIMEOUT
    )


def _fail_at_exit() -> None:
    """Makes the exit status 1, where the C library allows it.

    An exit handler cannot set it, and os._exit would skip the other handlers and the buffers of open files.
    """
    with suppress(ImportError, OSError, TypeError, AttributeError):
        import ctypes

        library = ctypes.CDLL(None)
        library["__cxa_atexit"](library["_exit"], ctypes.c_void_p(1), None)


ENDING = _Ending()
# At the import, so that the program's own handlers run first.
atexit.register(ENDING.end)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=ENDING.reset)
