"""Runs plain functions for a member, on threads."""

import asyncio
import contextvars
import inspect
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from kelda._functions import check_function, is_async
from kelda._member.call import current_call
from kelda._member.program import UnfitHandlerError
from kelda.errors._base import require

T = TypeVar("T")


def stop_signal() -> threading.Event:
    """Returns the event that asks the calling handler to stop. See `kelda.stop_signal`."""
    return current_call().event(threading.Event)


def threaded(
    function: Callable[[T], object], name: str, threads: ThreadPoolExecutor, stop: Callable[[], None]
) -> Callable[[T], Awaitable[object]]:
    """Makes an async function of a plain one. `stop` stops its member."""
    check_function(function, name)
    require(not is_async(function), f"{name} of a sync member must not be async")

    def run(argument: T) -> Awaitable[object]:
        # The context carries the span of the record, and the stop signal.
        context = contextvars.copy_context()
        try:
            running = threads.submit(context.run, _guarded, function, argument)
        except RuntimeError:
            # The pool ends with the main thread. To go on would nack every record into a dead letter.
            current_call().is_cancelled = True
            stop()
            raise
        return asyncio.wrap_future(running)

    return run


def _guarded(function: Callable[[T], object], argument: T) -> object:
    try:
        result = function(argument)
    except (StopIteration, SystemExit, KeyboardInterrupt) as error:
        # A future refuses the first, and the others would end the event loop of all clients.
        raise RuntimeError(f"the handler raised {error!r}") from error
    # Such as from a lambda around an async function. Its work is not done, so the record must not be acked.
    if inspect.iscoroutine(result):
        result.close()
        raise UnfitHandlerError("a function of a sync member must not return a coroutine")
    return result
