"""How much a producer sends ahead of its acks. It does no I/O and reads no clock."""

import math

from kelda._net.window import Window

# So many batches should pass before a proxy cuts their stream.
_BATCHES_PER_STREAM = 4
_BATCH_BYTES_MIN = 16 << 10


class Throughput:
    """Fits the bytes under way to the link, and the batches to a proxy that limits the bytes of a stream."""

    def __init__(self) -> None:
        self.batch_bytes = math.inf
        # On the present stream.
        self.acked_bytes = 0
        self._window = Window()
        self._is_cut = False

    @property
    def bytes(self) -> int:
        """A further batch may go while fewer bytes are under way. After a cut, the first one goes alone."""
        return 1 if self._is_cut else self._window.bytes

    def connect(self) -> None:
        """Notes a new stream, which may have another link."""
        self._window, self.acked_bytes = Window(), 0

    def ack(self, size: int, now: float) -> bool:
        """Takes the ack of so many bytes. Returns whether `batch_bytes` has grown."""
        self._window.note(size, now)
        self.acked_bytes += size
        self._is_cut = False
        before, self.batch_bytes = self.batch_bytes, max(self.batch_bytes, self._passing())
        return self.batch_bytes > before

    def cut(self) -> None:
        """Notes that a proxy has cut the stream while it owed acks."""
        self._is_cut, self.batch_bytes = True, self._passing()

    def _passing(self) -> int:
        return max(self.acked_bytes // _BATCHES_PER_STREAM, _BATCH_BYTES_MIN)
