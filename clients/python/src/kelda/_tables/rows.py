from collections import defaultdict
from itertools import takewhile

from kelda._record import Record


class Rows:
    """The newest record of each present key. It does no I/O."""

    def __init__(self) -> None:
        self.records: dict[bytes, Record] = {}
        # The keys of each partition in the order of their offsets, so that a trim needs no scan.
        self._offsets: defaultdict[int, dict[bytes, int]] = defaultdict(dict)
        self._starts: dict[int, int] = {}

    def apply(self, record: Record) -> None:
        """Takes the next record of a partition."""
        if (key := record.key) is None:
            return
        if (old := self.records.get(key)) is not None:
            del self._offsets[old.partition][key]
        # The news of a trim may overtake the records that were read before it.
        if record.value is None or record.offset < self._starts.get(record.partition, 0):
            self.records.pop(key, None)
        else:
            self.records[key] = record
            self._offsets[record.partition][key] = record.offset

    def trim(self, partition: int, start: int) -> None:
        """Drops the keys whose records are before the start of their partition."""
        if start <= self._starts.get(partition, 0):
            return
        self._starts[partition], offsets = start, self._offsets[partition]
        for key in list(takewhile(lambda it: offsets[it] < start, offsets)):
            del offsets[key], self.records[key]
