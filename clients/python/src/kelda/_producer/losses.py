"""Failed records whose error no caller has seen."""

import threading

from kelda.errors import KeldaError

_ERRORS_KEPT = 100


class Losses:
    """Counts the records of one producer that have failed since its last flush."""

    def __init__(self) -> None:
        self.records = 0
        self._errors: dict[object, KeldaError] = {}
        self._newest: KeldaError | None = None
        # The sync face looks at results on the threads of its callers.
        self._lock = threading.RLock()

    def add(self, batch: object, count: int, error: KeldaError) -> None:
        """Notes a failed batch."""
        with self._lock:
            self.records += count
            self._newest = error
            if len(self._errors) < _ERRORS_KEPT:
                self._errors[batch] = error

    def forget(self, batch: object, count: int) -> None:
        """Notes that a caller has seen the error of a batch."""
        with self._lock:
            self.records -= count
            self._errors.pop(batch, None)

    def error(self) -> KeldaError | None:
        """Returns the oldest error that is kept, if any record is left."""
        with self._lock:
            return next(iter(self._errors.values()), self._newest) if self.records else None
