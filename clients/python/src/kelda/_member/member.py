import asyncio
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from functools import partial
from time import monotonic

from kelda import _tracing
from kelda._member.backlog import Job
from kelda._member.session import Session
from kelda._net.backoff import Backoff
from kelda._net.nodes import Node
from kelda._net.stream import Stream
from kelda._net.transport import Transport
from kelda._net.wakeup import Wakeup
from kelda._record import Record
from kelda._resource import Resource, cancel, logger
from kelda.errors import ClosedError, KeldaError, TimedOutError
from kelda.errors._base import protocol_error
from kelda.v1.subscribe_pb2 import MemberHeartbeat, SubscribeRequest, SubscribeResponse

Handler = Callable[[Record], Awaitable[object]]
SubscribeStream = Stream[SubscribeRequest, SubscribeResponse]

# The job of the caller's handler. It passes on to the tasks of the handler, and to the sync face's threads.
_JOB: ContextVar[Job | None] = ContextVar("kelda_job", default=None)


class Member(Resource):
    """A member of a consumer group. `Client.member` makes it, and it calls its handler while it is open.

    Delivery is at least once. A handler that returns acks or commits its record. In a queue, an exception
    nacks the record, and `RejectError` makes a dead letter of it at once. LOG mode cannot pass a record:
    there an exception ends the member, and the next owner of the partition gets the record again.

    The member sends heartbeats, extends leases for as long as a handler runs, and resumes its session at
    another node. All of that needs the event loop, so a handler must not block it.
    """

    def __init__(
        self, transport: Transport, registry: dict[Resource, None], session: Session, handler: Handler
    ) -> None:
        """@private"""  # noqa: D415
        super().__init__(transport, registry)
        self._session = session
        self._handler = handler
        self._wakeup = Wakeup()
        self._backoff = Backoff()
        self._handlers: set[asyncio.Task[None]] = set()
        self._task: asyncio.Task[None] | None = None
        self._stream: SubscribeStream | None = None
        self._heartbeat_interval = self._silence_max = self._heard_at = self._drain = 0.0
        self._has_sdk = False
        self._is_reported = False

    def stop(self) -> None:
        """Begins a graceful close, and returns at once. A handler or a signal handler may call this."""
        self._session.stop()
        self._wakeup.set()

    async def wait(self) -> None:
        """Waits until the member has ended. Cancelling this call does not stop the member.

        Raises:
            kelda.errors.KeldaError: The error is final, such as `MemberFencedError`, or no stream opened
                within the client's timeout.
            RuntimeError: The caller is a handler of this member, and would wait for itself.
            Exception: In LOG mode, the exception of a handler.
        """
        if self._task is None:
            raise ClosedError("the member is not open: use `async with` or `await`")
        if self._is_in_handler():
            raise RuntimeError("a handler cannot wait for the end of its own member")
        await asyncio.wait([self._task])
        self._is_reported = True
        self._registry.pop(self, None)
        if not self._task.cancelled():
            self._task.result()

    async def close(self, timeout: float | None = None) -> None:
        """Waits for the running handlers and their confirms, returns the other records, and leaves.

        In a handler of this member, it is the same as `stop`.

        Args:
            timeout: Seconds until the handlers are cancelled. Their records come again after the session
                timeout. None: no limit.

        Raises:
            kelda.errors.TimedOutError: The timeout has passed.
            Exception: As `wait`, unless that has raised it already.
        """
        self._is_closed = True
        self.stop()
        if self._task is None or self._is_in_handler():
            return
        try:
            _, late = await asyncio.wait([self._task], timeout=timeout)
        finally:
            self._registry.pop(self, None)
            await cancel(self._task)
        if late:
            raise TimedOutError("the member was closed before its handlers had their confirms")
        if not self._is_reported:
            await self.wait()

    def _is_in_handler(self) -> bool:
        return _JOB.get() in self._session.running

    async def _open(self) -> None:
        await self._connect()
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._disconnect)

    async def _connect(self, pause: float = 0.0) -> None:
        await asyncio.sleep(pause)
        await self._transport.repeat(self._attempt, self._backoff)

    async def _attempt(self, node: Node, deadline: float) -> None:
        hello = SubscribeRequest(hello=self._session.hello)
        stream, first = await self._transport.open(
            node, deadline, lambda metadata: node.consume.Subscribe(metadata=metadata), hello
        )
        if first.welcome.heartbeat_interval_ms <= 0 or first.welcome.silence_ms_max <= 0:
            stream.cancel()
            raise protocol_error("a subscribe stream did not begin with a welcome")
        self._stream = stream
        self._heartbeat_interval = first.welcome.heartbeat_interval_ms / 1000
        self._silence_max = first.welcome.silence_ms_max / 1000
        self._heard_at, self._drain = monotonic(), 0.0
        self._session.take(first, self._heard_at)

    def _disconnect(self, _cause: object = None) -> None:
        if self._stream is not None:
            self._stream.cancel()
            self._stream = None

    async def _run(self) -> None:
        try:
            while self._stream is not None:
                try:
                    await self._serve(self._stream)
                    break
                except KeldaError as error:
                    await self._reconnect(error)
        except KeldaError as error:
            logger.error("a member of consumer group %s has ended: %s", self._session.hello.group, error)
            if self._handlers:
                await asyncio.wait(self._handlers)
            raise
        finally:
            await cancel(*self._handlers)
        if (failure := self._session.failure) is not None:
            logger.error(
                "a handler has ended its member of consumer group %s: %r", self._session.hello.group, failure
            )
            raise failure

    async def _serve(self, stream: SubscribeStream) -> None:
        """Uses a stream until the member has left."""
        stream.notify(self._wakeup)
        session, heartbeat_at = self._session, 0.0
        while True:
            now = monotonic()
            # Before the poll: if this process was frozen, a message is stale, and another member may own the
            # records by now.
            if now >= self._heard_at + self._silence_max:
                raise stream.silent()
            if (message := stream.poll()) is not None:
                self._take(message, now)
            tick_at = session.tick(now)
            while (job := session.start()) is not None:
                task = asyncio.create_task(self._handle(job))
                self._handlers.add(task)
                task.add_done_callback(partial(self._finish, job))
            while (request := session.message()) is not None:
                stream.send(request)
            if session.is_finished:
                await stream.finish(self._silence_max)
                return
            if now >= heartbeat_at:
                # Early, because timers fire late.
                heartbeat_at = now + self._heartbeat_interval * 3 / 4
                if stream.is_drained:
                    stream.send(SubscribeRequest(heartbeat=MemberHeartbeat()))
            await self._wakeup.wait(min(tick_at, heartbeat_at, self._heard_at + self._silence_max))

    def _take(self, message: SubscribeResponse, now: float) -> None:
        self._heard_at = now
        if message.HasField("drain"):
            self._drain = message.drain.retry_after_ms / 1000
        elif not message.HasField("assign"):
            self._backoff.reset()
        self._has_sdk = self._has_sdk or _tracing.has_sdk()
        self._session.take(message, now)

    async def _reconnect(self, error: KeldaError) -> None:
        """Opens the next stream, unless the member finishes meanwhile."""
        assert self._stream is not None
        goes_elsewhere = len(self._transport.addresses) > 1 and not self._stream.node.is_ready
        self._disconnect()
        pause = self._backoff.pause(error, self._transport.timeout)
        if pause is None:
            raise error
        logger.info("a member of consumer group %s reconnects: %s", self._session.hello.group, error)
        # The session runs out meanwhile, and the next node has not asked for a pause.
        pause = self._backoff.jitter() if goes_elsewhere else max(pause, self._drain)
        opening = asyncio.create_task(self._connect(pause))
        opening.add_done_callback(self._wakeup.set)
        try:
            while not opening.done():
                if self._session.is_finished:
                    return
                await self._wakeup.wait()
            opening.result()
        finally:
            await cancel(opening)

    async def _handle(self, job: Job) -> None:
        _JOB.set(job)
        with _tracing.process(self._session.hello.group, job.record, with_sdk=self._has_sdk):
            await self._handler(job.record)

    def _finish(self, job: Job, task: asyncio.Task[None]) -> None:
        self._handlers.remove(task)
        error = ClosedError("the handler was cancelled") if task.cancelled() else task.exception()
        self._session.finish(job, error)
        self._wakeup.set()
