"""Queues: a prefetch that follows the speed of the handlers."""

# Seconds of work to fetch ahead.
_HORIZON = 0.1
_RECORDS_MAX = 256
_WEIGHT = 0.2
# A record that has waited so many seconds shows that the handlers have turned slow.
WAIT_MAX = 0.5


class Pace:
    """Measures the handlers. Records that wait here are kept from idle members."""

    def __init__(self, concurrency: int) -> None:
        self.prefetch = 0
        self.is_stalled = False
        self._concurrency = concurrency
        self._seconds: float | None = None

    def note(self, seconds: float, records: int) -> None:
        """Takes the time of a handler that has succeeded."""
        mean = seconds if self._seconds is None else self._seconds + _WEIGHT * (seconds - self._seconds)
        self._seconds, self.is_stalled = mean, False
        fitting = 0 if mean >= _HORIZON else _HORIZON / max(mean, 1e-6) * records * self._concurrency
        # Credit cannot be taken back, so one fast record must not open the whole window.
        self.prefetch = int(min(fitting, self.prefetch + 2 * records, _RECORDS_MAX))

    def fail(self) -> None:
        """Notes a failure. A member that fails fast must not draw more records for that."""
        self.prefetch //= 2

    def stall(self) -> None:
        """Starts over, because records have waited too long."""
        self.prefetch, self._seconds, self.is_stalled = 0, None, True
