"""The batches under way, and their sequences. It does no I/O and reads no clock."""

from collections.abc import Callable, Collection

from kelda._net.window import BYTES_MIN
from kelda._producer.delivery import Batch

# The broker recognises repeats of the last 32 appends to a partition.
_WINDOW_MAX = 32
# More than 16 MiB that wait for a quota would hold up the other calls of the connection.
_BYTES_MAX = 6 << 20
# For so many acks after invalid records, a partition has one batch in flight. Otherwise each refusal would
# waste a window.
_CAUTIOUS_ACKS = 32


class Outbox:
    """Keeps batches in their order until they have a result.

    A batch keeps its sequence across streams, so the broker recognises a repeat. A batch that fails leaves a
    hole in the sequences of its partition, and a later batch with its sequence could be acked as its
    duplicate. So the epoch is spent then: it gives no more sequences, the batches that have one get their
    results, and the rest starts over in the next epoch.

    A batch with invalid records is not written, and so neither are those behind it. They may use their
    sequences again, once all of them are refused.
    """

    def __init__(self) -> None:
        self.epoch = 0
        self.batches: list[Batch] = []
        # A further batch goes out only while the stream has fewer bytes without an ack.
        self.link_bytes = BYTES_MIN
        self._flying: dict[int, Batch] = {}
        self._window = 0
        self._correlation_id = 0
        self._sequences: dict[int, int] = {}
        self._is_spent = False
        self._caution = 0
        self._is_rewound = False

    @property
    def is_flying(self) -> bool:
        """Whether the stream owes an ack."""
        return bool(self._flying)

    @property
    def flying(self) -> Collection[Batch]:
        """The batches whose acks the stream owes."""
        return self._flying.values()

    @property
    def has_room(self) -> bool:
        """Whether a further batch could be sent at once."""
        is_open = len(self.batches) < self._window and not self._is_spent
        return is_open and sum(batch.size for batch in self.batches) < min(_BYTES_MAX, self.link_bytes)

    def connect(self, window: int) -> None:
        """Notes that a stream has opened."""
        self._window = min(window, _WINDOW_MAX)

    def disconnect(self) -> None:
        """Notes that the stream is gone. The next one carries all batches again."""
        for batch in self._flying.values():
            batch.is_unsure = True
        self._flying.clear()
        self._window = 0

    def next(self) -> tuple[int, Batch] | None:
        """Returns the next batch for the stream, with its correlation id."""
        if len(self._flying) >= self._window or sum(it.size for it in self.flying) >= self.link_bytes:
            return None
        flying = set(self._flying.values())
        oldest: dict[int, int] = {}
        self._is_rewound = self._is_rewound and any(it.sequence is not None for it in self.batches)
        for batch in self.batches:
            if batch.sequence is not None:
                oldest.setdefault(batch.partition, batch.sequence)
            if batch in flying or (batch.sequence is None and self._is_spent):
                continue
            if batch.sequence is None:
                if self._is_rewound or (self._caution and batch.partition in oldest):
                    continue
                sequence = self._sequences.get(batch.partition, 0)
                # Acks come in any order, so the window alone could let the broker forget the oldest.
                if sequence - oldest.get(batch.partition, sequence) >= _WINDOW_MAX:
                    continue
                batch.sequence = sequence
                self._sequences[batch.partition] = batch.sequence + 1
            self._correlation_id += 1
            self._flying[self._correlation_id] = batch
            return self._correlation_id, batch
        return None

    def answered(self, correlation_id: int) -> Batch | None:
        """Returns the batch of an ack, unless it has expired meanwhile."""
        batch = self._flying.pop(correlation_id, None)
        return batch if batch in self.batches else None

    def is_in_doubt(self, batch: Batch) -> bool:
        """Whether an attempt without a final answer may have written the batch."""
        return batch.is_unsure or batch in self._flying.values()

    def succeed(self, batch: Batch) -> None:
        """Takes a batch out that is written."""
        self.batches.remove(batch)
        self._caution = max(self._caution - 1, 0)

    def is_behind_invalid(self, batch: Batch) -> bool:
        """Whether an earlier batch of the partition has given its sequence back."""
        return batch.sequence is not None and batch.sequence > self._sequences[batch.partition]

    def recall(self, batch: Batch) -> None:
        """Takes back the sequence of a batch that had invalid records, or is behind one."""
        assert batch.sequence is not None
        self._sequences[batch.partition] = min(self._sequences[batch.partition], batch.sequence)
        self._is_rewound, self._caution = True, _CAUTIOUS_ACKS
        # A copy on an earlier stream may still arrive, and must not meet its sequence again.
        self._is_spent |= batch.is_unsure
        batch.sequence, batch.is_unsure, batch.refusals = None, False, 0
        if not batch.count:
            self.batches.remove(batch)

    def fail(self, is_failed: Callable[[Batch], bool]) -> None:
        """Takes batches out that have failed for good. Those on the stream keep their place in its window."""
        failed = [batch for batch in self.batches if is_failed(batch)]
        self.batches = [batch for batch in self.batches if batch not in failed]
        self._is_spent |= any(batch.sequence is not None for batch in failed)

    def has_predecessor(self, batch: Batch) -> bool:
        """Whether an earlier batch of the partition may still be written in this epoch."""
        earlier = self.batches[: self.batches.index(batch)]
        return any(other.partition == batch.partition and other.sequence is not None for other in earlier)

    def postpone(self, batch: Batch) -> None:
        """Keeps a batch that is surely not written for the next epoch."""
        batch.sequence = None
        self._is_spent = True

    def spend(self) -> None:
        """Gives no more sequences in this epoch."""
        self._is_spent = True

    def renew(self) -> bool:
        """Starts the next epoch if this one is spent and settled. That needs a new stream."""
        if not self._is_spent or any(batch.sequence is not None for batch in self.batches):
            return False
        self.epoch += 1
        self._sequences.clear()
        self._is_spent = False
        return True
