import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Literal

from kelda.errors._base import require
from kelda.v1.position_pb2 import BOUNDARY_EARLIEST, BOUNDARY_LATEST, StartPosition

Start = Literal["earliest", "latest"] | int | datetime
"""A place in each partition: an end, an offset, or the first record with this timestamp or a later one."""

_PAIR = "[0-9]{1,10}=[0-9]{1,19}"
_POSITION = re.compile(f"([0-9]{{1,20}}):({_PAIR}(?:,{_PAIR})*)")
_UNIX_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


@dataclass(frozen=True)
class Position:
    """Where a reader goes on. `str(position)` is text that every Kelda client takes: `7:0=120,1=88`."""

    topic_id: int
    """Id of the topic. A topic that was deleted and created again has another one."""
    offsets: Mapping[int, int]
    """The next offset of each partition."""

    @classmethod
    def parse(cls, text: str) -> "Position":
        """Reads the text of a position. Raises `kelda.errors.InvalidArgumentError` for any other text."""
        refusal = "a position must look like 7:0=120,1=88, with its partitions in ascending order"
        require(_POSITION.fullmatch(text) is not None, refusal)
        topic_id, *numbers = map(int, re.split("[:=,]", text))
        partitions, offsets = numbers[::2], numbers[1::2]
        require(partitions == sorted(set(partitions)), refusal)
        require(
            topic_id < 2**64 and partitions[-1] < 2**31 and max(offsets) < 2**63,
            "a number of the position is too large",
        )
        return cls(topic_id, dict(zip(partitions, offsets, strict=True)))

    def __str__(self) -> str:
        pairs = ",".join(f"{partition}={offset}" for partition, offset in sorted(self.offsets.items()))
        return f"{self.topic_id}:{pairs}"


def start_position(start: Start) -> StartPosition:
    """Returns the message for a start. A naive datetime is local time, as everywhere in Python."""
    if isinstance(start, datetime):
        since = start.astimezone(timezone.utc) - _UNIX_EPOCH
        return StartPosition(timestamp_ms=since // timedelta(milliseconds=1))
    if isinstance(start, int):
        return StartPosition(offset=start)
    require(start in ("earliest", "latest"), "start must be earliest, latest, an offset or a datetime")
    return StartPosition(boundary=BOUNDARY_LATEST if start == "latest" else BOUNDARY_EARLIEST)
