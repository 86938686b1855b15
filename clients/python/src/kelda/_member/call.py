"""One run of a handler or a callback, and its stop signal."""

import asyncio
import threading
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, TypeVar

from kelda._member.backlog import Job
from kelda._transaction import Output

Event = TypeVar("Event", asyncio.Event, threading.Event)


@dataclass(frozen=True)
class Partition:
    """A partition that a member gains or gives up."""

    topic: str
    """Its topic."""
    partition: int
    """Its number."""
    epoch: int
    """The epoch in which the member got it; see `Record.epoch`."""
    is_lost: bool = False
    """In `on_revoke`: another member may own it already."""


@dataclass(slots=True, eq=False)
class Call:
    """A handler's call has jobs; that of a callback has assigned or revoked partitions."""

    jobs: list[Job]
    started_at: float = 0.0
    assigned: tuple[Partition, ...] = ()
    revoked: tuple[Partition, ...] = ()
    is_signalled: bool = False
    is_cancelled: bool = False
    is_overdue: bool = False
    """It has reached the extension limit."""
    is_stopper: bool = False
    """It has stopped its own member, so the stop is not the cause of its failure."""
    outputs: list[Output] | None = None
    """Those that a `Transform` has returned."""
    events: dict[type, Any] = field(default_factory=dict)

    @property
    def has_obeyed(self) -> bool:
        """Whether the signal explains a failure. It cannot if the handler has never asked for it."""
        return self.is_signalled and bool(self.events) and not self.is_stopper

    def signal(self) -> None:
        """Asks the handler to stop."""
        self.is_signalled = True
        for event in list(self.events.values()):
            event.set()

    def event(self, kind: type[Event]) -> Event:
        """Returns the signal as an event. Its order of steps makes it safe on the thread of a handler."""
        event: Event = self.events.get(kind) or self.events.setdefault(kind, kind())
        if self.is_signalled:
            event.set()
        return event


# It passes on to the tasks of a handler, and to the sync face's threads.
CALL: ContextVar[Call | None] = ContextVar("kelda_call", default=None)


def current_call() -> Call:
    """Returns the call of the caller's handler."""
    if (call := CALL.get()) is None:
        raise RuntimeError("only a handler of a member has a stop signal")
    return call
