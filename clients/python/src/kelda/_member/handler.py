"""The API for handlers and callbacks."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from kelda._member.call import Partition, current_call
from kelda._record import Record
from kelda._transaction import Output
from kelda.errors._base import require, require_type

Result_co = TypeVar("Result_co", covariant=True)

_DELAY_MAX = 366 * 24 * 3600
_BATCH_RECORDS_MAX = 10_000


class RejectError(Exception):
    """A handler raises this to make a dead letter of its record at once. The dead letter keeps its text."""


class NackError(Exception):
    """A handler in a queue raises this to get its record again after `delay` seconds. It costs an attempt.

    The delay is at most 366 days. None: the retry delay of the consumer group.
    """

    def __init__(self, message: str = "", *, delay: float | None = None) -> None:
        require_type(message, str, "message")
        require(delay is None or 0 <= delay <= _DELAY_MAX, "delay must be between 0 and 366 days, in seconds")
        super().__init__(message)
        self.delay = delay


@dataclass(frozen=True)
class BatchHandler(Generic[Result_co]):
    """A handler for lists of records: `client.member(BatchHandler(store, records_max=50), ...)`.

    A list has the records that are there; the member never waits for more. In LOG mode they are of one
    partition, in order. If the handler raises for several records of a queue, even `RejectError`, each of
    them comes again alone.
    """

    handler: Callable[[list[Record]], Result_co]
    """The function."""
    records_max: int = 100
    """Most records in a list: 1 to 10,000."""

    def __post_init__(self) -> None:
        require_type(self.records_max, int, "records_max")
        require(0 < self.records_max <= _BATCH_RECORDS_MAX, "records_max must be between 1 and 10,000")


@dataclass(frozen=True)
class Transform(Generic[Result_co]):
    """A handler that returns an `Output`, or a list of them: `client.member(Transform(price), ...)`.

    The member appends them in one transaction with the ack or the commit of the record, so they are stored
    exactly once. The handler itself may still run more than once. Its outputs have at most 16 MiB.

    The next handlers run meanwhile, and share the next transaction. If the broker refuses an output, such as
    for its schema or an unknown topic, only its record fails. The member waits out an outage or a missing
    grant as it does for its stream. Until all nodes have transactions, it ends with UNIMPLEMENTED.
    """

    handler: Callable[[Record], Result_co] | BatchHandler[Result_co]
    """The function, or a `BatchHandler`."""


Handler = (
    Callable[[Record], Awaitable[object]]
    | BatchHandler[Awaitable[object]]
    | Transform[Awaitable[Output | Sequence[Output]]]
)
Callback = Callable[[list[Partition]], object]


def stop_signal() -> asyncio.Event:
    """Returns the event that asks the calling handler to stop.

    The member sets it when it stops, when the partition is revoked or lost, when the lease is lost, and at
    the extension limit. Raise any exception to give the record up: a handler that returns has finished it.

    Raises:
        RuntimeError: The caller is no handler.
    """
    return current_call().event(asyncio.Event)
