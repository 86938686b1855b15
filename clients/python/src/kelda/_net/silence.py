"""Timeouts that count bytes on a slow link as signs of life."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from time import monotonic

from kelda._net.traffic import LOOK_INTERVAL, Traffic

# The bytes may be those of other streams, so they extend a wait by at most so many seconds.
_EXTENSION_MAX = 100.0
# After this share of its limit, a heartbeat is overdue.
_DOUBT = 0.4
_FACTOR_MAX = 8
# Seconds without a late message after which the limits are the usual ones again.
_MEMORY = 60.0


class Default(float):
    """A timeout that the caller has not chosen, so it counts from the last progress."""


class Patience:
    """Doubles the limit of the next streams after a timeout, since a proxy may hide the bytes of a link."""

    def __init__(self) -> None:
        self._factor = 1
        self._until = -math.inf

    def factor(self, now: float) -> int:
        """Returns the factor for the limit of a wait that begins now."""
        return self._factor if now < self._until else 1

    def need(self, factor: int, now: float) -> None:
        """Notes that the link needs this factor."""
        self._factor, self._until = min(factor, _FACTOR_MAX), now + _MEMORY


class Silence:
    """The wait for the next message of a stream."""

    def __init__(self, traffic: Traffic, limit: float, now: float, patience: Patience | None = None) -> None:
        self._traffic = traffic
        self._limit = limit
        self._patience = patience
        self.heard_at = self._alive_at = now
        self._factor = patience.factor(now) if patience else 1

    def heard(self, now: float) -> None:
        """Starts the wait anew."""
        if self._patience:
            if now > self._alive_at + self._limit:
                self._patience.need(self._factor, now)
            self._factor = self._patience.factor(now)
        self.heard_at = self._alive_at = now

    def is_over(self, now: float) -> bool:
        """Whether the stream is silent. Ask again at `next_at`."""
        is_doubted = self._limit * _DOUBT <= now - self.heard_at < _EXTENSION_MAX * self._factor
        if is_doubted and self._traffic.is_moving():
            self._alive_at = now
        is_over = now >= self._alive_at + self._limit * self._factor
        if is_over and self._patience:
            self._patience.need(2 * self._factor, now)
        return is_over

    def next_at(self, now: float) -> float:
        """Returns when to ask again."""
        if now < (doubt_at := self.heard_at + self._limit * _DOUBT):
            return doubt_at
        return min(now + LOOK_INTERVAL, self._alive_at + self._limit * self._factor)


async def within[T](work: Awaitable[T], timeout: float | None, progressed_at: Callable[[], float]) -> T:
    """As `asyncio.wait_for`, but a `Default` counts from the last progress."""
    if not isinstance(timeout, Default):
        return await asyncio.wait_for(work, timeout)
    task, start = asyncio.ensure_future(work), monotonic()
    try:
        while not task.done():
            if (left := max(start, progressed_at()) + timeout - monotonic()) <= 0:
                raise TimeoutError
            await asyncio.wait([task], timeout=left)
        return task.result()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
