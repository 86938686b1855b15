"""Queues: a prefetch that follows the speed of the handlers."""

import math

# Seconds of work to fetch ahead, unless a round trip takes longer.
_HORIZON = 0.1
_RECORDS_MAX = 256
_WEIGHT = 0.2
# A record that has waited so many seconds shows that the handlers have turned slow.
_WAIT_MAX = 0.5


class Pace:
    """Measures the handlers. Records that wait here are kept from idle members."""

    def __init__(self, concurrency: int) -> None:
        self.prefetch = 0
        self.is_stalled = False
        self._concurrency = concurrency
        self._seconds: float | None = None
        # The quickest one of this stream.
        self.round_trip = math.inf

    @property
    def is_far(self) -> bool:
        """Whether a round trip takes longer than the usual work ahead."""
        return _HORIZON < self.round_trip < math.inf

    @property
    def horizon(self) -> float:
        """Seconds of work to fetch ahead. Half of it must last until the other half has arrived."""
        return 4 * self.round_trip if self.is_far else _HORIZON

    @property
    def wait_max(self) -> float:
        """Seconds that a record may wait for a handler."""
        return _WAIT_MAX + self.horizon - _HORIZON

    def note(self, seconds: float, records: int) -> None:
        """Takes the time of a handler that has succeeded."""
        mean = seconds if self._seconds is None else self._seconds + _WEIGHT * (seconds - self._seconds)
        self._seconds, self.is_stalled = mean, False
        fitting = 0 if mean >= self.horizon else self.horizon / max(mean, 1e-6) * records * self._concurrency
        # Credit cannot be taken back, so one fast record must not open the whole window.
        self.prefetch = int(min(fitting, self.prefetch + 2 * records, _RECORDS_MAX))

    def fail(self) -> None:
        """Notes a failure. A member that fails fast must not draw more records for that."""
        self.prefetch //= 2

    def stall(self) -> None:
        """Starts over, because records have waited too long."""
        self.prefetch, self._seconds, self.is_stalled = 0, None, True
