"""Where a reader is, and what each message means for that. It does no I/O and reads no clock."""

import math
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import accumulate, repeat

from kelda._position import Position
from kelda._record import Record, to_record
from kelda.batch import unpack
from kelda.errors import ClosedError, DataLossError
from kelda.errors._base import protocol_error
from kelda.v1.consume_service_pb2 import (
    ConsumeGap,
    ConsumeRecords,
    ConsumeRequest,
    ConsumeResponse,
    ConsumeStarted,
)
from kelda.v1.position_pb2 import PartitionPosition
from kelda.v1.record_pb2 import StoredBatch


@dataclass(frozen=True)
class Gap:
    """The reader skipped the offsets from `from_offset` up to `to_offset`, because they are not there."""

    partition: int
    """The partition."""
    from_offset: int
    """Where the reader was."""
    to_offset: int
    """Where it goes on. This is lower than `from_offset` if the reader was beyond the end."""
    damaged: bool = False
    """Whether the records are damaged, not deleted."""
    deletions_missed: bool = False
    """Whether compaction has dropped tombstones that the reader had not reached. Such a gap is empty."""


class Progress:
    """The offsets after the records that the user has taken, across all streams of a reader."""

    def __init__(self, request: ConsumeRequest) -> None:
        self.records: deque[Record] = deque()
        self.has_ended = False
        # The ends that a table must still reach: at first those at the start of the present stream.
        self._ends: dict[int, int] = {}
        # The starts that messages have named since a table last took them.
        self.log_starts: dict[int, int] = {}
        self._request = request
        self._horizons = {
            it.partition: it.tombstone_horizon
            for it in request.partitions
            if it.HasField("tombstone_horizon")
        }
        self.topic_id: int | None = None
        self._offsets: dict[int, int] = {}
        # Without `follow`: the ends at the start of the first stream.
        self._stops: dict[int, float] = {}
        # They stay packed until their turn: one message may decompress to gigabytes.
        self._batches: deque[StoredBatch] = deque()
        self._partition = self._next_offset = 0

    @property
    def position(self) -> Position:
        """The position after the last record that was taken."""
        if self.topic_id is None:
            raise ClosedError("the reader is not open")
        offsets, horizons = self._offsets.copy(), self._horizons
        return Position(
            self.topic_id, offsets, {it: horizons[it] for it in offsets if horizons[it] > offsets[it]}
        )

    @property
    def is_finished(self) -> bool:
        """Whether a further stream would have nothing to read."""
        return self.topic_id is not None and not self._unfinished()

    def has_reached(self, ends: Mapping[int, int]) -> bool:
        """Whether the user has taken all records before these offsets."""
        return all(self._offsets.get(partition, 0) >= end for partition, end in ends.items())

    def has_caught_up(self) -> bool:
        """Whether the records that were taken make a whole table."""
        if self.has_reached(self._ends):
            self._ends.clear()
        return not self._ends

    def request(self) -> ConsumeRequest:
        """Returns the request for the next stream."""
        if self.topic_id is None:
            return self._request
        request = ConsumeRequest()
        request.CopyFrom(self._request)
        # Partitions that were added meanwhile are read from their first record.
        request.ClearField("start")
        request.ClearField("partitions")
        request.all_partitions &= request.follow
        request.topic_id = self.topic_id
        for partition in self._unfinished():
            named = request.partitions.add(partition=partition, tombstone_horizon=self._horizons[partition])
            named.start.offset = self._offsets[partition]
        return request

    def start(self, started: ConsumeStarted) -> None:
        """Takes the first message of a stream."""
        self.topic_id = started.topic_id
        self._ends = {it.partition: it.end_offset for it in started.positions}
        self._add(started.positions)

    def take(self, message: ConsumeResponse) -> Gap | None:
        """Takes a later message. All earlier records must have been taken."""
        event = message.WhichOneof("event")
        if event == "records":
            self._partition = self._known(message.records.partition)
            self._batches.extend(message.records.batches)
            self._next_offset = message.records.next_offset
            self._note(message.records)
            if _has_holes(message.records, self._offsets[self._partition]):
                # The records that replace the missing ones may be beyond an earlier end.
                self._ends[self._partition] = message.records.end_offset
        elif event == "gap":
            return self._skip(message.gap)
        elif event == "partitions_added":
            self._add(message.partitions_added.positions)
        elif event in ("heartbeat", "end"):
            for position in (*message.heartbeat.positions, *message.end.positions):
                self._pass(position.partition, position.next_offset)
                self._note(position)
            if event == "end":
                self.has_ended = True
        return None

    def unpack(self) -> bool:
        """Puts the wanted records of the next batch into `records`. Returns False if there is no batch."""
        partition, topic = self._partition, self._request.topic
        if not self._batches:
            if self._next_offset:
                self._pass(partition, self._next_offset)
                self._next_offset = 0
            return False
        stored = self._batches.popleft()
        first, stop = self._offsets[partition], self._stops[partition]
        wires = unpack(stored.batch)
        offsets, times = _places(stored)
        self.records.extend(
            [
                to_record(wire, topic, partition, offset, time_ms)
                for wire, offset, time_ms in zip(wires, offsets, times, strict=True)
                if first <= offset < stop
            ]
        )
        return True

    def pop(self) -> Record:
        """Gives the next of `records` to the user."""
        record = self.records.popleft()
        self._offsets[record.partition] = record.offset + 1
        return record

    def _add(self, positions: Iterable[PartitionPosition]) -> None:
        for position in positions:
            self.log_starts[position.partition] = position.log_start_offset
            # A stream that resumes may still report missed deletions, so its start must not raise a horizon.
            self._horizons.setdefault(position.partition, position.tombstone_horizon)
            if position.partition not in self._offsets:
                self._offsets[position.partition] = position.next_offset
                self._stops[position.partition] = math.inf if self._request.follow else position.end_offset

    def _note(self, told: ConsumeRecords | PartitionPosition) -> None:
        self.log_starts[told.partition] = told.log_start_offset
        self._horizons[told.partition] = max(self._horizons[told.partition], told.tombstone_horizon)

    def _skip(self, gap: ConsumeGap) -> Gap | None:
        if is_missed := gap.HasField("tombstone_horizon"):
            self._horizons[self._known(gap.partition)] = gap.tombstone_horizon
        elif gap.compacted:
            self._pass(gap.partition, gap.to_offset)
            return None
        else:
            self._offsets[self._known(gap.partition)] = gap.to_offset
        return Gap(gap.partition, gap.from_offset, gap.to_offset, gap.damaged, is_missed)

    def _pass(self, partition: int, offset: int) -> None:
        """Moves past the records before an offset, which a filter or compaction has left out."""
        reached = int(min(offset, self._stops[self._known(partition)]))
        self._offsets[partition] = max(self._offsets[partition], reached)

    def _unfinished(self) -> list[int]:
        return [partition for partition, stop in self._stops.items() if self._offsets[partition] < stop]

    def _known(self, partition: int) -> int:
        if partition not in self._offsets:
            raise protocol_error("a message names a partition that the stream does not read")
        return partition


def _has_holes(message: ConsumeRecords, start: int) -> bool:
    count = sum(it.batch.record_count for it in message.batches)
    return message.next_offset - start > count or any(it.holes for it in message.batches)


def _places(stored: StoredBatch) -> tuple[Iterable[int], Iterable[int]]:
    """Returns the offsets and the append times of the records of a batch."""
    base, count = stored.base_offset, stored.batch.record_count
    holes, deltas = stored.holes, stored.append_time_deltas_ms
    if not (holes or deltas):
        return range(base, base + count), repeat(stored.append_time_ms, count)
    if not len(holes) == len(deltas) == count or base + count + sum(holes) >= 2**63:
        raise DataLossError("the holes of a batch do not fit its records")
    offsets = [dense + skipped for dense, skipped in enumerate(accumulate(holes), base)]
    return offsets, list(accumulate(deltas, initial=stored.append_time_ms))[1:]
