"""Calls the functions that the program has given to a member."""

import inspect
from collections.abc import Callable
from typing import Any

from kelda import _tracing
from kelda._functions import NOT_ASYNC, check_function, is_never_awaitable
from kelda._member.call import CALL, Call
from kelda._member.handler import BatchHandler, Callback, Handler, Transform
from kelda._transaction import Output, checked_outputs
from kelda.errors._base import WrongTypeError


class UnfitHandlerError(WrongTypeError):
    """The handler would fail for every record, so it ends its member and costs no attempt."""


class Program:
    """A handler and its callbacks."""

    def __init__(
        self, group: str, handler: Handler, on_assign: Callback | None, on_revoke: Callback | None
    ) -> None:
        self._transforms = isinstance(handler, Transform)
        if isinstance(handler, Transform):
            handler = handler.handler
        self.has_sdk = False
        self.has_callbacks = on_assign is not None or on_revoke is not None
        self.batch_records = handler.records_max if isinstance(handler, BatchHandler) else None
        self._group = group
        self._handler: Callable[[Any], object] = (
            handler.handler if isinstance(handler, BatchHandler) else handler
        )
        self._on_assign, self._on_revoke = on_assign, on_revoke
        check_function(self._handler, "the handler")
        if is_never_awaitable(self._handler):
            raise WrongTypeError(NOT_ASYNC)
        for name, callback in ("on_assign", on_assign), ("on_revoke", on_revoke):
            if callback is not None:
                check_function(callback, name)

    async def run(self, call: Call) -> None:
        """Makes a call. It needs a task of its own."""
        CALL.set(call)
        if not call.jobs:
            callback = self._on_assign if call.assigned else self._on_revoke
            if callback and inspect.isawaitable(result := callback(list(call.assigned or call.revoked))):
                await result
            return
        first = call.jobs[0].record
        with _tracing.process(self._group, first, with_sdk=self.has_sdk):
            result = self._handler([job.record for job in call.jobs] if self.batch_records else first)
            if not inspect.isawaitable(result):
                raise UnfitHandlerError(NOT_ASYNC)
            returned = await result
            if self._transforms:
                listed = [returned] if isinstance(returned, Output) else returned
                call.outputs = checked_outputs(listed, "the result of a Transform")
            elif returned is not None and _has_outputs(returned):
                raise UnfitHandlerError(
                    "the handler returns outputs: wrap it in kelda.Transform to store them"
                )


def _has_outputs(returned: object) -> bool:
    first = returned[0] if isinstance(returned, list | tuple) and returned else returned
    return isinstance(first, Output)
