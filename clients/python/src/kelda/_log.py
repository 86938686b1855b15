"""Warnings that may come for each record."""

import math
from time import monotonic

from kelda._resource import logger

_INTERVAL = 60.0


class Warnings:
    """Logs at most `limit` warnings in a minute. The next one after a pause counts those that it skipped."""

    def __init__(self, limit: int = 10) -> None:
        self._limit = limit
        self._since = -math.inf
        self._count = 0

    def log(self, text: str, *values: object, error: BaseException | None = None) -> None:
        """Logs a warning, with the traceback of `error`. Beyond the limit, it has the level DEBUG."""
        if (now := monotonic()) >= self._since + _INTERVAL:
            if self._count > self._limit:
                text += f" (and {self._count - self._limit} similar warnings)"
            self._since, self._count = now, 0
        self._count += 1
        (logger.warning if self._count <= self._limit else logger.debug)(text, *values, exc_info=error)
