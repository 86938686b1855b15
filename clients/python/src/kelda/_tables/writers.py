import uuid
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

from kelda.errors import ProducerFencedError, SessionNotOwnedError
from kelda.v1.table_service_pb2 import KeyWriter

REFUSALS = (ProducerFencedError, SessionNotOwnedError)
_IDLE_MAX = 1024
_SEQUENCE_MAX = 2**31 - 1


class Writers:
    """The idle writers of a client. Each costs the broker a session, so writes reuse them."""

    def __init__(self) -> None:
        self._idle: deque[KeyWriter] = deque(maxlen=_IDLE_MAX)

    @contextmanager
    def lend(self) -> Iterator[KeyWriter]:
        """Gives a writer to all attempts of one write."""
        idle = self._idle
        writer = idle.pop() if idle else KeyWriter(id=uuid.uuid4().hex)
        try:
            yield writer
        except REFUSALS:
            # After a change of the principal, the broker would refuse the others too.
            self._idle = deque(maxlen=_IDLE_MAX)
            raise
        finally:
            if writer.sequence < _SEQUENCE_MAX:
                idle.append(KeyWriter(id=writer.id, sequence=writer.sequence + 1))
