import math
import random

from kelda.errors import KeldaError

# Each refused attempt costs the broker a line in its audit log.
REFUSAL_PAUSE = 1.0
_FIRST = 0.1
_LONGEST = 3.0
# With less time, an attempt could only replace a telling error by a timeout.
_ATTEMPT_MIN = 0.1


class Backoff:
    """Counts failures in a row, and chooses pauses: exponential, with full jitter."""

    def __init__(self) -> None:
        self.failures = 0

    def reset(self) -> None:
        """Notes a success."""
        self.failures = 0

    def jitter(self, limit: float = math.inf) -> float:
        """Notes a failure, and returns a pause of at most `limit` seconds."""
        ceiling = min(_FIRST * 2.0 ** min(self.failures, 10), _LONGEST, limit)
        self.failures += 1
        return random.uniform(0, ceiling)

    def pause(self, error: KeldaError, time_left: float) -> float | None:
        """Returns the seconds until the next attempt, or None if there must be none."""
        asked = error.retry_after or 0.0
        if not error.retryable or time_left <= max(asked, _ATTEMPT_MIN):
            return None
        return max(asked, self.jitter(time_left / 2))
