import asyncio
from typing import TypeVar

from kelda._member.member import Member as AsyncMember
from kelda._net.process import PROCESS
from kelda._net.silence import Default
from kelda._position import Position
from kelda._producer.delivery import Delivery as AsyncDelivery
from kelda._producer.delivery import Receipt
from kelda._producer.ending import ENDING
from kelda._producer.producer import Producer as AsyncProducer
from kelda._producer.sender import EXIT_TIMEOUT
from kelda._reader.reader import Reader as AsyncReader
from kelda._record import Record
from kelda._resource import Resource
from kelda._values import Headers, Value
from kelda.errors import TimedOutError
from kelda.sync._portal import Face, blocking, like

Self = TypeVar("Self")
Opened = TypeVar("Opened", bound=Resource)


class _Closing(Face[Opened]):
    def __enter__(self: Self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._is_open():
            self._portal.run(self._inner.close)

    def _is_open(self) -> bool:
        # After the client has closed it, the loop may be gone. After a fork, it is the parent's.
        return self._inner in self._inner._registry and not PROCESS.is_forked


class Delivery(Face[AsyncDelivery]):
    """The result of one record."""

    def done(self) -> bool:
        """Whether the record has its result."""
        return self._inner.done()

    def result(self, timeout: float | None = None) -> Receipt:
        """Waits for the result.

        Raises:
            kelda.errors.KeldaError: The record has failed.
            kelda.errors.TimedOutError: So many seconds have passed. The producer goes on with the record.
        """
        if not self.done():
            try:
                self._portal.run(lambda: asyncio.wait_for(self._inner._batch.done.wait(), timeout))
            except TimeoutError:
                raise TimedOutError("the record has no result yet") from None
        return self._inner._receipt()


class Producer(_Closing[AsyncProducer]):
    """The blocking face of `kelda.Producer`."""

    def send(
        self,
        value: Value,
        *,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        deliver_at_ms: int | None = None,
        delay: float | None = None,
        ttl_ms: int | None = None,
    ) -> Delivery:
        """Puts a record into the buffer, and blocks only while that is full. See `kelda.Producer.send`."""
        PROCESS.check_fork()
        inner = self._inner
        prepared = inner._prepare(value, key, headers, partition, timestamp_ms, deliver_at_ms, delay, ttl_ms)
        delivery = inner._offer(prepared) or self._portal.run(lambda: inner._admit(prepared))
        if inner._accumulator.has_news:
            inner._accumulator.has_news = False
            self._portal.soon(inner._sender.wakeup.set)
        result = Delivery(self._portal, delivery)
        if ENDING.has_begun:
            # No later flush will come.
            self._portal.soon(inner._sender.press)
            result.result(EXIT_TIMEOUT)
        return result

    flush = blocking(AsyncProducer.flush)

    @like(AsyncProducer.close)
    def close(self, timeout: float | None = Default(30.0)) -> None:
        if self._is_open():
            self._portal.run(lambda: self._inner.close(timeout))


class Reader(_Closing[AsyncReader]):
    """The blocking face of `kelda.Reader`: an iterator. Its `on_gap` runs on the client's thread."""

    @property
    def position(self) -> Position:
        """The position after the last record that the iteration has returned."""
        return self._inner.position

    def __iter__(self) -> "Reader":
        return self

    def __next__(self) -> Record:
        PROCESS.check_fork()
        progress = self._inner._progress
        if progress.records or (self._is_open() and self._portal.run(self._inner._wait)):
            try:
                return progress.pop()
            except IndexError:
                pass  # Another thread has closed the reader.
        raise StopIteration

    def close(self) -> None:
        """Ends the stream. An iteration that waits on another thread ends without an error."""
        self.__exit__()


class Member(_Closing[AsyncMember]):
    """The blocking face of `kelda.Member`. Its handlers are plain functions, and run on a pool of threads."""

    @like(AsyncMember.stop)
    def stop(self) -> None:
        self._portal.soon(self._inner.stop)

    wait = blocking(AsyncMember.wait)

    def close(self, timeout: float | None = None) -> None:
        """As `kelda.Member.close`. A thread cannot be cancelled, so a late handler runs on without effect."""
        if self._is_open():
            self._portal.run(lambda: self._inner.close(timeout))
