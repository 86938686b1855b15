import asyncio
import math
from contextlib import suppress
from functools import partial
from time import monotonic

from kelda import _tracing, _transaction
from kelda._log import logger
from kelda._member.call import CALL, Call
from kelda._member.link import Link, SubscribeStream
from kelda._member.program import Program
from kelda._member.session import Session
from kelda._member.topics import warn_of_missing
from kelda._net.process import PROCESS
from kelda._net.transport import Transport
from kelda._net.wakeup import Wakeup
from kelda._resource import Resource, cancel
from kelda.errors import ClosedError, KeldaError, TimedOutError, UnavailableError
from kelda.v1.subscribe_pb2 import MemberHeartbeat, SubscribeRequest

# Seconds to get a stream and leave: after a stop during an outage, and after a cancellation.
_LEAVE_TIMEOUT = 5.0
_ABORT_TIMEOUT = 2.0
# Seconds between the checks of deadlines while there is no stream.
_OUTAGE_TICK = 0.25
# Seconds after a transaction that has failed with all its retries.
_TRANSACTION_PAUSE = 1.0
# The broker's default.
_SESSION_TIMEOUT_MS = 10_000


class Member(Resource):
    """A member of a consumer group. `Client.member` makes it, and it calls its handler while it is open.

    Delivery is at least once. A handler that returns acks or commits its record. In a queue, an exception
    nacks the record, and `RejectError` makes a dead letter of it at once. LOG mode cannot pass a record:
    there an exception ends the member, and the next owner of the partition gets the record again.

    The member sends heartbeats, extends leases, and reconnects until it is closed. All of that needs the
    event loop, so a handler must not block it. A long handler should watch `kelda.stop_signal`.

    Once it has joined, it also waits for a removed grant, and for the renewal of credentials in files.
    It ends with such a refusal if it has a `reconnect_timeout`, or if the client was given a `timeout`.
    """

    def __init__(
        self,
        transport: Transport,
        registry: dict[Resource, None],
        session: Session,
        program: Program,
        reconnect_timeout: float,
    ) -> None:
        """@private"""  # noqa: D415
        super().__init__(transport, registry)
        self._session = session
        self._work = session.work
        self._program = program
        self._reconnect_timeout = reconnect_timeout
        self._link = Link(transport, session, is_patient=reconnect_timeout == math.inf)
        self._wakeup = Wakeup()
        self._handlers: set[asyncio.Task[None]] = set()
        self._task: asyncio.Task[None] | None = None
        self._committer: asyncio.Task[None] | None = None
        self._is_reported = False

    def stop(self) -> None:
        """Begins a graceful close, and returns at once. A handler or a signal handler may call this."""
        if self._work.is_stopped or PROCESS.is_forked:
            return
        if (call := CALL.get()) is not None and call in self._work.running:
            call.is_stopper = True
        self._work.stop()
        self._link.hurry.set()
        self._wakeup.set()

    async def wait(self) -> None:
        """Waits until the member has ended. Cancelling this call does not stop the member.

        Raises:
            kelda.errors.KeldaError: The error is final, such as `MemberFencedError`, or no stream opened
                within `reconnect_timeout`.
            RuntimeError: The caller is a handler of this member, and would wait for itself.
            Exception: In LOG mode, the exception of a handler or a callback.
        """
        self._transport.check()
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
            timeout: Seconds until the handlers are cancelled. The member then takes up to 2 s more to
                release their records and leave. None: no limit.

        Raises:
            kelda.errors.TimedOutError: The timeout has passed.
            Exception: As `wait`, unless that has raised it already.
        """
        self._is_closed = True
        self.stop()
        if self._task is None or self._is_in_handler() or PROCESS.is_forked:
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
        return CALL.get() in self._work.running

    async def _open(self) -> None:
        await self._link.join()
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._link.disconnect)

    async def _run(self) -> None:
        hello, group = self._session.hello, self._session.hello.group
        warning = asyncio.create_task(warn_of_missing(self._transport, hello, self._session.seen_topics))
        try:
            await self._live()
        except KeldaError as error:
            logger.error("a member of consumer group %s has ended: %s", group, error)
            self._link.disconnect()
            self._work.stop()
            self._work.lose()
            await self._abandon_results()
            while self._start_calls(monotonic()):
                await self._wakeup.wait()
            raise
        except asyncio.CancelledError:
            # By a late close, or at the end of asyncio.run. A member that vanished would cost attempts.
            self.stop()
            await self._abandon_results()
            await cancel(*self._handlers)
            with suppress(KeldaError, asyncio.TimeoutError):
                await asyncio.wait_for(self._live(UnavailableError("it was cancelled")), _ABORT_TIMEOUT)
            raise
        finally:
            warning.cancel()
            await self._abandon_results()
            await cancel(warning, *self._handlers)
            if (failure := self._work.failure) is not None:
                logger.error("a handler has ended its member of consumer group %s: %r", group, failure)
        if failure is not None:
            raise failure

    async def _live(self, broken: KeldaError | None = None) -> None:
        """Uses one stream after another until the member has finished."""
        if broken is not None:
            await self._reconnect(broken)
        while (stream := self._link.stream) is not None:
            try:
                await self._serve(stream)
                return
            except KeldaError as error:
                if not self._link.may_resume(error):
                    raise
                await self._reconnect(error)

    async def _serve(self, stream: SubscribeStream) -> None:
        """Uses a stream until the member has left."""
        stream.notify(self._wakeup)
        session, link, heartbeat_at = self._session, self._link, 0.0
        while True:
            now = monotonic()
            # Before the poll: if this process was frozen, a message is stale, and another member may own the
            # records by now.
            if link.silence.is_over(now):
                raise stream.node.silent()
            if self._work.needs_rewind:
                raise UnavailableError("a handler has stopped, and its record must be read again")
            if (message := stream.poll()) is not None:
                self._program.has_sdk = self._program.has_sdk or _tracing.has_sdk()
                link.take(message, now)
            tick_at = session.tick(now)
            self._start_calls(now)
            while (request := session.message()) is not None:
                stream.send(request)
            if session.is_finished:
                await stream.finish(link.silence_max)
                return
            if now >= heartbeat_at:
                # Early, because timers fire late.
                heartbeat_at = now + link.heartbeat_interval * 3 / 4
                if stream.is_drained:
                    stream.send(SubscribeRequest(heartbeat=MemberHeartbeat()))
            await self._wakeup.wait(min(tick_at, heartbeat_at, link.silence.next_at(now)))

    async def _reconnect(self, error: KeldaError) -> None:
        """Opens the next stream. A member that has finished may return without one."""
        session, work = self._session, self._work
        lost_at = (
            self._link.silence.heard_at + (session.hello.session_timeout_ms or _SESSION_TIMEOUT_MS) / 1000
        )
        deadline, idle_at = monotonic() + self._reconnect_timeout, math.inf
        opening = asyncio.create_task(self._link.resume(error))
        opening.add_done_callback(self._wakeup.set)
        try:
            while not opening.done():
                session.tick(now := monotonic())
                if now >= lost_at:
                    work.signal()
                if work.is_stopped and not (self._start_calls(now) or work.results):
                    idle_at = min(idle_at, now)
                if session.is_finished and now >= min(deadline, idle_at + _LEAVE_TIMEOUT):
                    logger.warning("a member could not leave consumer group %s", session.hello.group)
                    self._link.disconnect()
                    return
                # Acks and commits are worth a longer wait: without them, finished work is repeated.
                if not session.is_finished and now >= min(deadline, idle_at + self._transport.timeout):
                    raise self._link.error or error
                await self._wakeup.wait(now + _OUTAGE_TICK)
            opening.result()
        finally:
            await cancel(opening)

    def _start_calls(self, now: float) -> bool:
        """Starts the handlers and callbacks that may run. Returns whether any run."""
        while (call := self._work.start(now)) is not None:
            task = asyncio.create_task(self._program.run(call))
            self._handlers.add(task)
            task.add_done_callback(partial(self._finish, call))
        return bool(self._handlers)

    def _finish(self, call: Call, task: asyncio.Task[None]) -> None:
        self._handlers.remove(task)
        call.is_cancelled |= task.cancelled() and self._work.is_stopped
        error = ClosedError("the handler was cancelled") if task.cancelled() else task.exception()
        self._work.finish(call, error, monotonic())
        if self._work.results and (self._committer is None or self._committer.done()):
            self._committer = asyncio.create_task(self._commit_results())
        self._wakeup.set()

    async def _commit_results(self) -> None:
        work = self._work
        while work.results:
            try:
                await _transaction.send(self._transport, work.results.seal(self._session.hello))
                work.transacted()
            except KeldaError as error:
                if work.refused(error, may_pass=self._link.may_resume(error)):
                    await asyncio.sleep(_TRANSACTION_PAUSE)
            self._wakeup.set()

    async def _abandon_results(self) -> None:
        self._work.abandon_results()
        if self._committer is not None:
            await cancel(self._committer)
