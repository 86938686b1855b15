import asyncio
from collections.abc import Iterator

from kelda._log import Warnings, logger
from kelda._net.backoff import Backoff
from kelda._net.process import PROCESS
from kelda._net.silence import within
from kelda._net.transport import Transport
from kelda._position import start_position
from kelda._reader.reader import Reader
from kelda._record import Record
from kelda._resource import Resource, cancel
from kelda._tables.entry import to_key
from kelda._tables.rows import Rows
from kelda.errors import (
    ClosedError,
    DeletionsMissedError,
    OffsetOutOfRangeError,
    TimedOutError,
    TopicReplacedError,
)
from kelda.errors._base import require
from kelda.v1.topic_service_pb2 import ListOffsetsRequest


class Table(Resource):
    """The newest record of each key of a topic, in memory. `Client.table` makes it.

    It follows the topic as a reader does, so it needs no key index. It is empty at first: await `sync`. It
    has `len`, `in` and `[key]`, and iterates over a snapshot of its records. The offset of a record is its
    revision.

    If it has missed deletions or records, or its topic was replaced, it reads the topic again. It keeps its
    old records meanwhile, and is not current. After a final error or a close, its reads raise.
    """

    def __init__(self, transport: Transport, registry: dict[Resource, None], topic: str) -> None:
        """@private"""  # noqa: D415
        super().__init__(transport, registry)
        self._topic = topic
        self._reader = self._new_reader()
        # They differ during a rebuild.
        self._shown = self._rows = Rows()
        self._is_current = False
        self._failure: Exception | None = ClosedError("the table is not open: use `async with` or `await`")
        self._changed = asyncio.Event()
        self._backoff, self._warnings = Backoff(), Warnings()
        self._task: asyncio.Task[None] | None = None

    @property
    def is_current(self) -> bool:
        """Whether it is connected, and has all that the topic had when it connected."""
        return self._is_current

    def get(self, key: bytes | str) -> Record | None:
        """Returns the newest record of a key that it has read, or None if the key is absent."""
        self._check()
        return self._shown.records.get(to_key(key))

    def __getitem__(self, key: bytes | str) -> Record:
        record = self.get(key)
        if record is None:
            raise KeyError(key)
        return record

    def __contains__(self, key: bytes | str) -> bool:
        return self.get(key) is not None

    def __len__(self) -> int:
        self._check()
        return len(self._shown.records)

    def __iter__(self) -> Iterator[Record]:
        self._check()
        return iter(self._shown.records.copy().values())

    async def sync(self, timeout: float | None = None) -> None:
        """Waits until the table is current, and has all that was written before this call.

        Raises:
            kelda.errors.TimedOutError: So many seconds have passed; by default the client's timeout.
            kelda.errors.KeldaError: The table has ended with this error.
        """
        require(timeout is None or timeout > 0, "timeout must be above 0")
        try:
            await within(self._sync(), timeout or self._transport.timeout, self._transport.moved_at)
        except TimeoutError as cause:
            raise TimedOutError(f"the table of {self._topic} has not caught up in time") from cause

    async def close(self) -> None:
        """Ends its stream."""
        if PROCESS.is_forked:
            return
        self._is_closed = True
        self._end(ClosedError("the table is closed"))
        if self._task is not None:
            await cancel(self._task)
        await self._reader.close()

    async def _open(self) -> None:
        await self._reader
        self._failure = None
        self._task = asyncio.create_task(self._run())

    def _new_reader(self) -> Reader:
        return Reader(
            self._transport,
            {},
            self._topic,
            start="earliest",
            follow=True,
            partitions=None,
            on_gap=None,
            expression=None,
            skip_damaged=False,
            on_wait=self._note,
        )

    async def _run(self) -> None:
        try:
            while not self._is_closed:
                try:
                    async for record in self._reader:
                        self._rows.apply(record)
                    return
                except (DeletionsMissedError, OffsetOutOfRangeError, TopicReplacedError) as error:
                    self._warnings.log("the table of %s reads its topic again: %s", self._topic, error)
                self._reader, self._rows = self._new_reader(), Rows()
                await asyncio.sleep(self._backoff.jitter())
                self._reader._open_lazily()
        except Exception as error:
            logger.error("the table of %s has ended: %s", self._topic, error)
            self._end(error)

    def _note(self, is_connected: bool) -> None:
        progress = self._reader._progress
        while progress.log_starts:
            self._rows.trim(*progress.log_starts.popitem())
        is_current = is_connected and self._failure is None and progress.has_caught_up()
        if is_current:
            self._shown = self._rows
            self._backoff.reset()
        self._is_current = is_current
        self._changed.set()

    async def _sync(self) -> None:
        request = ListOffsetsRequest(topic=self._topic, position=start_position("latest"))
        while True:
            self._check()
            progress = self._reader._progress
            found = await self._transport.call(lambda node: node.topics.ListOffsets, request)
            ends = {it.partition: it.offset for it in found.offsets}
            # After a rebuild, these may be the offsets of an earlier topic.
            while self._failure is None and progress is self._reader._progress:
                has_all = progress.has_reached(ends) and progress.has_caught_up()
                if self._is_current and progress.topic_id == found.topic_id and has_all:
                    for it in found.offsets:
                        self._rows.trim(it.partition, it.log_start_offset)
                    return
                self._changed.clear()
                await self._changed.wait()

    def _check(self) -> None:
        PROCESS.check_fork()
        if self._failure is not None:
            raise self._failure.with_traceback(None)

    def _end(self, failure: Exception) -> None:
        self._failure, self._is_current = failure, False
        self._registry.pop(self, None)
        self._changed.set()
