"""The attempts of a refused producer to get a stream again. It does no I/O and reads no clock."""

from kelda.errors import KeldaError


class Appeals:
    """Numbers the attempts. Each `send` is owed one that begins after it, and sends that wait share it."""

    def __init__(self) -> None:
        self._wanted = self._begun = self._refused = 0
        self._refusal: KeldaError | None = None

    def next(self) -> int:
        """Returns the number of the next attempt."""
        return self._begun + 1

    def ask(self, number: int) -> None:
        """Asks for that attempt. Raises the refusal if it has been made."""
        if self._refusal is not None and self._refused >= number:
            raise self._refusal.with_traceback(None)
        self._wanted = max(self._wanted, number)

    def begin(self) -> bool:
        """Whether an attempt is wanted. The caller must then make it."""
        is_wanted, self._begun = self._wanted > self._begun, self._wanted
        return is_wanted

    def refuse(self, error: KeldaError) -> None:
        """Notes the refusal of the last attempt, or of the stream that it has opened."""
        self._refusal, self._refused = error, self._begun
