"""Refuses handlers and callbacks that cannot work, before they fail for every record."""

import dis
import inspect
from collections.abc import Callable
from functools import partial
from itertools import pairwise

from kelda.errors._base import WrongTypeError

NOT_ASYNC = "the handler must be async: write `async def`, or use kelda.sync"
_CONSTANT_LOADS = ("LOAD_CONST", "LOAD_COMMON_CONSTANT", "LOAD_SMALL_INT")


def check_function(function: Callable[..., object], name: str) -> None:
    """Refuses anything but a function that runs when it is called with one argument."""
    if not callable(function):
        raise WrongTypeError(f"{name} must be a function, not {type(function).__name__}")
    if inspect.isgeneratorfunction(_body(function)) or inspect.isasyncgenfunction(_body(function)):
        raise WrongTypeError(f"{name} must not be a generator")
    # Only the code tells the truth: a decorator may declare any signature.
    if inspect.isfunction(getattr(function, "__func__", function)) and not hasattr(function, "__signature__"):
        try:
            inspect.signature(function, follow_wrapped=False).bind(None)
        except TypeError as error:
            raise WrongTypeError(f"{name} must take one argument: {error}") from None


def is_async(function: Callable[..., object]) -> bool:
    """Whether it was defined with `async def`."""
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(_body(function))


def is_never_awaitable(function: Callable[..., object]) -> bool:
    """Whether it is a plain function that returns only constants, such as None.

    Any other may return an awaitable, as a lambda or a decorator around an async function does.
    """
    body = _body(function)
    if is_async(function) or not inspect.isfunction(body):
        return False
    are_constant = [
        before.opname in _CONSTANT_LOADS and not step.is_jump_target
        for before, step in pairwise(dis.get_instructions(body))
        if step.opname.startswith("RETURN_")
    ]
    return bool(are_constant) and all(are_constant)


def _body(function: Callable[..., object]) -> object:
    while isinstance(function, partial):
        function = function.func
    return getattr(function, "__func__", function) if inspect.isroutine(function) else type(function).__call__
