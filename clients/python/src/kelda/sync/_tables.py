from collections.abc import Iterator

from kelda._record import Record
from kelda._tables.key_value import KeyValue as AsyncKeyValue
from kelda._tables.table import Table as AsyncTable
from kelda.sync._portal import Face, blocking, iterating, like
from kelda.sync._streams import _Closing


class KeyValue(Face[AsyncKeyValue]):
    """The blocking face of `kelda.KeyValue`. Threads may share it."""

    get = blocking(AsyncKeyValue.get)
    put = blocking(AsyncKeyValue.put)
    delete = blocking(AsyncKeyValue.delete)
    list = iterating(AsyncKeyValue.list)
    revisions = iterating(AsyncKeyValue.revisions)
    watch = iterating(AsyncKeyValue.watch)


class Table(_Closing[AsyncTable]):
    """The blocking face of `kelda.Table`. Threads may share it, and its reads never wait."""

    @property
    def is_current(self) -> bool:
        """Whether it is connected, and has all that the topic had when it connected."""
        return self._inner.is_current

    @like(AsyncTable.get)
    def get(self, key: bytes | str) -> Record | None:
        return self._inner.get(key)

    def __getitem__(self, key: bytes | str) -> Record:
        return self._inner[key]

    def __contains__(self, key: bytes | str) -> bool:
        return key in self._inner

    def __len__(self) -> int:
        return len(self._inner)

    def __iter__(self) -> Iterator[Record]:
        return iter(self._inner)

    sync = blocking(AsyncTable.sync)

    @like(AsyncTable.close)
    def close(self) -> None:
        self.__exit__()
