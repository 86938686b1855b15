import asyncio
from abc import ABC, abstractmethod
from collections.abc import Generator
from typing import Any, TypeVar

from kelda._net.transport import Transport
from kelda.errors import ClosedError

Self = TypeVar("Self", bound="Resource")


class Resource(ABC):
    """Opens with `await` or `async with`. Its client closes it at the latest."""

    def __init__(self, transport: Transport, registry: dict["Resource", None]) -> None:
        self._transport = transport
        self._registry = registry
        self._was_opened = False
        self._is_closed = False

    def __await__(self: Self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self: Self) -> Self:
        if not self._was_opened:
            self._was_opened = True
            try:
                await self._open()
            except BaseException:
                self._was_opened = False
                raise
            self._registry[self] = None
            # An earlier close had nothing to end.
            if self._is_closed:
                await self.close()
        if self not in self._registry:
            raise ClosedError("it is closed, or still opens")
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @abstractmethod
    async def _open(self) -> None: ...

    @abstractmethod
    async def close(self) -> None:
        """Sets `_is_closed`, ends its streams and tasks, and leaves the registry."""


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    """Cancels tasks, and waits until they have ended."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
