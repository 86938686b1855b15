import asyncio
import math
from time import monotonic


class Wakeup:
    """Wakes the one task that owns some state. It needs no task or timer for each event."""

    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self, _cause: object = None) -> None:
        """Ends the present wait, or the next one. It also serves as the done callback of a task."""
        self._event.set()

    async def wait(self, until: float = math.inf) -> None:
        """Waits for `set`, or until that moment of the monotonic clock."""
        loop = asyncio.get_running_loop()
        timer = None if until == math.inf else loop.call_later(until - monotonic(), self._event.set)
        try:
            await self._event.wait()
        finally:
            self._event.clear()
            if timer is not None:
                timer.cancel()
