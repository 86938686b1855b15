"""How many bytes a stream keeps under way. It does no I/O and reads no clock."""

import math

_SECONDS = 4.0
# The slowest link that the defaults serve carries this in those seconds.
BYTES_MIN = 128 << 10


class Window:
    """Holds about the bytes that have arrived in the last seconds.

    On a fast link it doubles with each round trip, until other limits hold. On a slow one it keeps
    heartbeats, confirms and other calls from waiting behind megabytes.
    """

    def __init__(self) -> None:
        self.bytes = BYTES_MIN
        self._recent = 0.0
        self._noted_at = -math.inf

    def note(self, size: int, now: float) -> None:
        """Takes bytes that have arrived since the last call."""
        if (age := (now - self._noted_at) / _SECONDS) > 0:
            self._recent = self._recent * math.exp(-age) - size * math.expm1(-age) / age
        else:
            self._recent += size
        self.bytes, self._noted_at = max(int(self._recent), BYTES_MIN), now
