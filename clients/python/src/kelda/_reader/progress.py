"""Where a reader is, and what each message means for that. It does no I/O and reads no clock."""

import math
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from kelda._position import Position
from kelda._record import Record, to_record
from kelda.batch import unpack
from kelda.errors import ClosedError
from kelda.errors._base import protocol_error
from kelda.v1.consume_service_pb2 import ConsumeRequest, ConsumeResponse, ConsumeStarted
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


class Progress:
    """The offsets after the records that the user has taken, across all streams of a reader."""

    def __init__(self, request: ConsumeRequest) -> None:
        self.records: deque[Record] = deque()
        self.has_ended = False
        self._request = request
        self._topic_id: int | None = None
        self._offsets: dict[int, int] = {}
        # Without `follow`: the ends at the start of the first stream.
        self._stops: dict[int, float] = {}
        # They stay packed until their turn: one message may decompress to gigabytes.
        self._batches: deque[StoredBatch] = deque()
        self._partition = self._next_offset = 0

    @property
    def position(self) -> Position:
        """The position after the last record that was taken."""
        if self._topic_id is None:
            raise ClosedError("the reader is not open")
        return Position(self._topic_id, self._offsets.copy())

    @property
    def is_finished(self) -> bool:
        """Whether a further stream would have nothing to read."""
        return self._topic_id is not None and not self._unfinished()

    def request(self) -> ConsumeRequest:
        """Returns the request for the next stream."""
        if self._topic_id is None:
            return self._request
        request = ConsumeRequest()
        request.CopyFrom(self._request)
        # Partitions that were added meanwhile are read from their first record.
        request.ClearField("start")
        request.ClearField("partitions")
        request.all_partitions &= request.follow
        request.topic_id = self._topic_id
        for partition in self._unfinished():
            request.partitions.add(partition=partition).start.offset = self._offsets[partition]
        return request

    def start(self, started: ConsumeStarted) -> None:
        """Takes the first message of a stream."""
        self._topic_id = started.topic_id
        self._add(started.positions)

    def take(self, message: ConsumeResponse) -> Gap | None:
        """Takes a later message. All earlier records must have been taken."""
        event = message.WhichOneof("event")
        if event == "records":
            self._partition = self._known(message.records.partition)
            self._batches.extend(message.records.batches)
            self._next_offset = message.records.next_offset
        elif event == "gap":
            gap = message.gap
            self._offsets[self._known(gap.partition)] = gap.to_offset
            return Gap(gap.partition, gap.from_offset, gap.to_offset, gap.damaged)
        elif event == "partitions_added":
            self._add(message.partitions_added.positions)
        elif event in ("heartbeat", "end"):
            for position in (*message.heartbeat.positions, *message.end.positions):
                self._pass(position.partition, position.next_offset)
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
        first, stop, time_ms = self._offsets[partition], self._stops[partition], stored.append_time_ms
        self.records.extend(
            [
                to_record(wire, topic, partition, offset, time_ms)
                for offset, wire in enumerate(unpack(stored.batch), stored.base_offset)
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
            if position.partition not in self._offsets:
                self._offsets[position.partition] = position.next_offset
                self._stops[position.partition] = math.inf if self._request.follow else position.end_offset

    def _pass(self, partition: int, offset: int) -> None:
        """Moves past the records before an offset, which a filter has left out."""
        reached = int(min(offset, self._stops[self._known(partition)]))
        self._offsets[partition] = max(self._offsets[partition], reached)

    def _unfinished(self) -> list[int]:
        return [partition for partition, stop in self._stops.items() if self._offsets[partition] < stop]

    def _known(self, partition: int) -> int:
        if partition not in self._offsets:
            raise protocol_error("a message names a partition that the stream does not read")
        return partition
