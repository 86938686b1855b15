"""Failed records whose error no caller has seen."""

import threading

from kelda.errors import InvalidRecordError, KeldaError

_ERRORS_KEPT = 100


class _Tally:
    def __init__(self) -> None:
        self.records = 0
        self.errors: dict[object, KeldaError] = {}
        self.newest: KeldaError | None = None


class Losses:
    """Counts the records of one producer that have failed since its last flush."""

    def __init__(self) -> None:
        # Programs go on after an invalid record, so its error must not stand for the loss of valid ones.
        self._valid, self._invalid = _Tally(), _Tally()
        # The sync face looks at results on the threads of its callers.
        self._lock = threading.RLock()

    @property
    def records(self) -> int:
        """How many there are."""
        return self._valid.records + self._invalid.records

    def add(self, batch: object, count: int, error: KeldaError) -> None:
        """Notes a failed batch."""
        with self._lock:
            tally = self._tally(error)
            tally.records += count
            tally.newest = error
            if len(tally.errors) < _ERRORS_KEPT:
                tally.errors[batch] = error

    def forget(self, batch: object, count: int, error: KeldaError) -> None:
        """Notes that a caller has seen the error of a batch."""
        with self._lock:
            tally = self._tally(error)
            tally.records -= count
            tally.errors.pop(batch, None)

    def error(self) -> KeldaError | None:
        """Returns the oldest error that is kept, if any record is left. Invalid records come last."""
        with self._lock:
            tally = self._valid if self._valid.records else self._invalid
            return next(iter(tally.errors.values()), tally.newest) if tally.records else None

    def _tally(self, error: KeldaError) -> _Tally:
        return self._invalid if isinstance(error, InvalidRecordError) else self._valid
