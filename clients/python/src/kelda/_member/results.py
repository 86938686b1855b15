"""Finished calls whose outputs wait for a transaction.

One transaction is under way at a time, which keeps the order of a partition, and lets the next one fill. It
needs no idempotency key: the broker refuses input that is already settled.
"""

from collections import defaultdict, deque
from itertools import islice

from kelda._member.backlog import Place
from kelda._member.call import Call
from kelda._transaction import add_appends, size_of, untrace
from kelda.v1.group_pb2 import GROUP_MODE_LOG, OffsetRange
from kelda.v1.subscribe_pb2 import SubscribeHello
from kelda.v1.transaction_service_pb2 import TransactRequest

# A transaction takes no further call beyond these. No handler starts while twice as much waits.
_RECORDS = 1000
_BYTES = 4 << 20


class Results:
    """The calls in the order in which they have ended. It is false while it has none."""

    def __init__(self) -> None:
        # After a failure, a later commit would pass records whose outputs are not stored.
        self.has_failed = False
        # How many calls the last transaction has.
        self.sent = 0
        self._waiting: deque[tuple[Call, int]] = deque()
        self._calls_max = _RECORDS
        self._records = self._bytes = 0

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def is_full(self) -> bool:
        """Whether handlers must wait."""
        return self._records >= 2 * _RECORDS or self._bytes >= 2 * _BYTES

    def holds(self, place: Place) -> bool:
        """LOG mode: whether outputs of this partition wait."""
        return any(call.jobs[0].place == place for call, _ in self._waiting)

    def push(self, call: Call) -> None:
        """Takes a call. Its records stay in memory, so they count too."""
        size = sum(map(size_of, call.outputs or ())) + sum(job.size for job in call.jobs)
        self._waiting.append((call, size))
        self._records += len(call.jobs)
        self._bytes += size

    def pop(self) -> Call:
        """Takes the oldest call out."""
        call, size = self._waiting.popleft()
        self._records -= len(call.jobs)
        self._bytes -= size
        return call

    def halve(self) -> None:
        """After a refusal, halving finds the call at fault, and a size that fits."""
        self._calls_max = self.sent // 2

    def untrace(self) -> bool:
        """Drops the traces that the oldest call's outputs have inherited. Returns whether they had any."""
        call, _ = self._waiting[0]
        return untrace(call.outputs or [])

    def grow(self) -> None:
        """Notes a success."""
        self._calls_max = min(2 * self._calls_max, _RECORDS)

    def seal(self, hello: SubscribeHello) -> TransactRequest:
        """Returns the next transaction."""
        calls: list[Call] = []
        records = total = 0
        for call, size in islice(self._waiting, self._calls_max):
            records, total = records + len(call.jobs), total + size
            if calls and (records > _RECORDS or total > _BYTES):
                break
            calls.append(call)
        self.sent = len(calls)
        return _request(hello, calls)


def _request(hello: SubscribeHello, calls: list[Call]) -> TransactRequest:
    request = TransactRequest()
    add_appends(request, (output for call in calls for output in call.outputs or ()))
    inputs: dict[tuple[Place, int, int], list[int]] = defaultdict(list)
    for call in calls:
        for job in call.jobs:
            inputs[job.place, job.epoch, job.lease_id].append(job.offset)
    for ((topic, partition), epoch, lease_id), offsets in inputs.items():
        source = {
            "group": hello.group,
            "resume_token": hello.resume_token,
            "topic": topic,
            "partition": partition,
        }
        if hello.mode == GROUP_MODE_LOG:
            request.commits.add(**source, epoch=epoch, from_offset=offsets[0], offset=offsets[-1] + 1)
        else:
            request.acks.add(**source, lease_id=lease_id, ranges=_ranges(offsets))
    return request


def _ranges(offsets: list[int]) -> list[OffsetRange]:
    ranges: list[OffsetRange] = []
    for offset in sorted(offsets):
        if not ranges or ranges[-1].end_offset != offset:
            ranges.append(OffsetRange(start_offset=offset))
        ranges[-1].end_offset = offset + 1
    return ranges
