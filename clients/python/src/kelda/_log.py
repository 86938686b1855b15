"""Warnings that may come for each record or attempt."""

import logging
import math
from time import monotonic

from kelda.errors import KeldaError

logger = logging.getLogger("kelda")

_INTERVAL = 60.0
# A failover that takes less is not worth a warning.
_QUIET_WAIT = 1.0
_REMINDER_INTERVAL = 10.0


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


class Wait:
    """Warns of attempts that keep failing, and says when that is over."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._since = math.inf
        self._warned_at = -math.inf
        self._has_warned = False

    def failed(self, error: KeldaError, since: float = math.inf) -> None:
        """Notes a failure after which another attempt comes. The wait may have begun earlier, at `since`."""
        now = monotonic()
        self._since = min(self._since, since, now)
        is_long = now + (error.retry_after or 0) >= self._since + _QUIET_WAIT
        if is_long and now >= self._warned_at + _REMINDER_INTERVAL:
            self._warned_at, self._has_warned = now, True
            logger.warning("%s waits, and keeps trying: %s", self._subject, error)
        else:
            logger.info("%s tries again: %s", self._subject, error)

    def refused(self, error: KeldaError) -> None:
        """Notes a refusal after which another attempt comes. Unlike a failover, even a short one matters."""
        self.failed(error, monotonic() - _QUIET_WAIT)

    def succeeded(self) -> None:
        """Notes that the work goes on."""
        if self._has_warned:
            logger.warning("%s goes on after %.0f s", self._subject, monotonic() - self._since)
        self.end()

    def end(self) -> None:
        """Notes that no attempt follows."""
        self._since, self._has_warned = math.inf, False


class Throttle:
    """Warns of the time that a stream waits for quotas."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._waited = 0.0
        self._warned_at = -math.inf

    def add(self, waited_ms: int) -> None:
        """Notes a wait."""
        self._waited += waited_ms / 1000
        if waited_ms and self._waited >= _QUIET_WAIT and (now := monotonic()) >= self._warned_at + _INTERVAL:
            logger.warning("a quota slows %s: see `kelda quota list`", self._subject)
            self._waited, self._warned_at = 0.0, now
