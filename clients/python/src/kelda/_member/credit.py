"""How much the broker may send."""

from kelda._member.backlog import Backlog
from kelda._net.window import Window
from kelda.v1.group_pb2 import Credit

# The broker refuses sums above 2**62.
_WINDOW_MAX = 2**60


class Credits:
    """The credit of one stream. Together with the backlog, it stays within the window."""

    def __init__(self, buffer_bytes: int) -> None:
        self._window_bytes = int(min(buffer_bytes, _WINDOW_MAX))
        # Leases run out, and confirms wait, behind the records that a slow link has not carried yet.
        self._link = Window()
        # Granted and not spent; negative if overdrawn.
        self._records = self._bytes = 0

    def reset(self) -> None:
        """A stream starts without credit."""
        self._records = self._bytes = 0
        self._link = Window()

    def spend(self, used: Credit, now: float) -> None:
        """Notes the credit that a message has used."""
        self._records -= used.records
        self._bytes -= used.bytes
        self._link.note(used.bytes, now)

    def due(self, backlog: Backlog, idle: int, prefetch: int) -> Credit | None:
        """Returns credit for the free room, if that is worth a message. Handlers could take `idle` now."""
        free_records = int(min(idle + prefetch, _WINDOW_MAX)) - backlog.waiting
        free_bytes = min(self._window_bytes - backlog.bytes, self._link.bytes)
        if free_records <= 0 or free_bytes <= 0:
            return None
        records, size = max(free_records - self._records, 0), max(free_bytes - self._bytes, 0)
        is_starved = backlog.waiting == 0 and min(self._records, self._bytes) <= 0
        # Large grants while records wait, so that the broker reads many at once.
        is_small = records <= prefetch // 2 and size <= min(self._window_bytes, self._link.bytes) // 2
        if is_small and not is_starved:
            return None
        return Credit(records=records, bytes=size)

    def grant(self, credit: Credit) -> None:
        """Notes the credit that is sent."""
        self._records += credit.records
        self._bytes += credit.bytes
