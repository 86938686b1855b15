import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Literal

from kelda.errors._base import require
from kelda.v1.position_pb2 import BOUNDARY_EARLIEST, BOUNDARY_LATEST, StartPosition

Start = Literal["earliest", "latest"] | int | datetime
"""A place in each partition: an end, an offset, or the first record with this timestamp or a later one."""

_PAIR = "[0-9]{1,10}=[0-9]{1,19}(?:~[0-9]{1,19})?"
_POSITION = re.compile(f"([0-9]{{1,20}}):({_PAIR}(?:,{_PAIR})*)")
_UNIX_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True)
class Position:
    """Where a reader goes on. `str(position)` is text that every Kelda client takes: `7:0=120,1=88`."""

    topic_id: int
    """Id of the topic. A topic that was deleted and created again has another one."""
    offsets: Mapping[int, int]
    """The next offset of each partition."""
    horizons: Mapping[int, int] = field(default_factory=dict, compare=False)
    """The tombstone horizons that exceed their offsets, as in `7:0=120~500`. They reveal missed deletions."""

    @classmethod
    def parse(cls, text: str) -> "Position":
        """Reads the text of a position. Raises `kelda.errors.InvalidArgumentError` for any other text."""
        refusal = "a position must look like 7:0=120,1=88, with its partitions in ascending order"
        require(_POSITION.fullmatch(text) is not None, refusal)
        topic_id, _, entries = text.partition(":")
        rows = [[int(it) for it in re.split("[=~]", entry)] for entry in entries.split(",")]
        offsets = {row[0]: row[1] for row in rows}
        horizons = {row[0]: row[2] for row in rows if row[2:]}
        require([row[0] for row in rows] == sorted(offsets), refusal)
        require(all(horizons[it] > offsets[it] for it in horizons), "a horizon must exceed its offset")
        require(
            int(topic_id) < 2**64 and max(offsets) < 2**31 and max(map(max, rows)) < 2**63,
            "a number of the position is too large",
        )
        return cls(int(topic_id), offsets, horizons)

    def __str__(self) -> str:
        return f"{self.topic_id}:{','.join(map(self._entry, sorted(self.offsets)))}"

    def __setstate__(self, state: Mapping[str, object]) -> None:
        # A position that an earlier version has pickled has no horizons.
        vars(self).update({"horizons": {}, **state})

    def _entry(self, partition: int) -> str:
        offset, horizon = self.offsets[partition], self.horizons.get(partition, 0)
        return f"{partition}={offset}" + (f"~{horizon}" if horizon > offset else "")


def start_position(start: Start) -> StartPosition:
    """Returns the message for a start. A naive datetime is local time, as everywhere in Python."""
    if isinstance(start, datetime):
        since = start.astimezone(UTC) - _UNIX_EPOCH
        return StartPosition(timestamp_ms=since // timedelta(milliseconds=1))
    if isinstance(start, int):
        return StartPosition(offset=start)
    require(start in ("earliest", "latest"), "start must be earliest, latest, an offset or a datetime")
    return StartPosition(boundary=BOUNDARY_LATEST if start == "latest" else BOUNDARY_EARLIEST)
