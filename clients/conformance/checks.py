"""Checks, and waiting for conditions."""

import asyncio
import inspect
import time

# The limit of every wait. Only a failure takes so long.
PATIENCE_SECONDS = 90
PATIENCE_MS = PATIENCE_SECONDS * 1000


class Failure(Exception):
    """A scenario did not go as it must."""


def short(value, length=400):
    text = value if isinstance(value, str) else repr(value)
    return text if len(text) <= length else text[:length] + "…"


def require(condition, message):
    if not condition:
        raise Failure(message)


def same(what, actual, expected):
    """Of two lists, the message shows the first difference."""
    if actual == expected:
        return
    if isinstance(actual, list) and isinstance(expected, list):
        pairs = enumerate(zip(actual, expected))
        at = next((index for index, (one, other) in pairs if one != other), min(len(actual), len(expected)))
        what = f"{what} ({len(actual)} items, expected {len(expected)}), from index {at}"
        actual, expected = actual[at : at + 4], expected[at : at + 4]
    raise Failure(f"{what}: {short(actual)}, expected {short(expected)}")


def is_error(what, error, **expected):
    """The error has these fields. A tuple allows each of its values."""
    require(error, f"{what}: no error, expected {expected}")
    for field, value in expected.items():
        allowed = value if isinstance(value, tuple) else (value,)
        require(error.get(field) in allowed, f"{what}: {short(error)}, expected {field} {value}")


async def soon(what, awaitable):
    try:
        return await asyncio.wait_for(awaitable, PATIENCE_SECONDS)
    except asyncio.TimeoutError:
        raise Failure(f"not within {PATIENCE_SECONDS} s: {what}") from None


async def until(what, condition, seconds=PATIENCE_SECONDS):
    """Returns the first true value of a function or a coroutine function."""
    deadline = time.monotonic() + seconds
    while True:
        value, pause = condition(), 0.05
        if inspect.isawaitable(value):
            value, pause = await value, 0.3
        if value:
            return value
        require(time.monotonic() < deadline, f"not within {seconds} s: {what}")
        await asyncio.sleep(pause)


async def cancel(tasks):
    tasks = list(tasks)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def all_of(*awaitables):
    """As `asyncio.gather`, but the first failure ends the others."""
    tasks = [asyncio.ensure_future(awaitable) for awaitable in awaitables]
    try:
        return await asyncio.gather(*tasks)
    finally:
        await cancel(tasks)
