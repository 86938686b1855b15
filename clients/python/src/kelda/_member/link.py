"""The stream of a member, and the attempts to get the next one."""

import math
from time import monotonic

from kelda._log import Wait, Warnings, logger
from kelda._member.session import Session
from kelda._net.backoff import REFUSAL_PAUSE, Backoff
from kelda._net.nodes import Node
from kelda._net.silence import Silence
from kelda._net.stream import Stream
from kelda._net.transport import Transport
from kelda._net.wakeup import Wakeup
from kelda.errors import KeldaError
from kelda.errors._base import ignored_error, protocol_error
from kelda.v1.subscribe_pb2 import SubscribeRequest, SubscribeResponse

SubscribeStream = Stream[SubscribeRequest, SubscribeResponse]

_PICK_TIMEOUT = 10.0
# Longest pause of a member that only wants to leave.
_HURRIED_PAUSE = 0.2


class Link:
    """Opens streams, and gives their messages to the session."""

    # That of the last stream.
    silence: Silence

    def __init__(self, transport: Transport, session: Session, *, is_patient: bool) -> None:
        self.stream: SubscribeStream | None = None
        self.heartbeat_interval = self.silence_max = 0.0
        self.error: KeldaError | None = None
        # Ends a pause.
        self.hurry = Wakeup()
        self._transport = transport
        self._session = session
        self._backoff = Backoff()
        self._drain = 0.0
        self._outages, self._recoveries = Warnings(2), Warnings(2)
        self._is_patient = is_patient
        self._refusal = Wait(f"a member of consumer group {session.hello.group}")

    async def join(self) -> None:
        """Opens the first stream within the client's timeout."""
        wait = Wait(f"a member of consumer group {self._session.hello.group}")
        await self._transport.repeat(self._attempt, self._backoff, wait=wait)
        wait.succeeded()

    def may_resume(self, error: KeldaError) -> bool:
        """Whether a member that has joined goes on after this error."""
        return error.retryable or (self._is_patient and self._transport.outlasts(error))

    async def resume(self, error: KeldaError) -> None:
        """Replaces a stream that has failed. Only a final error ends the attempts."""
        is_blamed = self.stream is not None and not self.stream.node.is_ready
        self.disconnect()
        self.error, hello = error, self._session.hello
        logger.info("a member of consumer group %s reconnects: %s", hello.group, error)
        # The session runs out meanwhile, and the next node has not asked for a pause.
        goes_elsewhere = is_blamed and len(self._transport.addresses) > 1
        asked = 0 if goes_elsewhere else max(error.retry_after or 0, self._drain)
        while self.stream is None:
            if not self.error.retryable:
                self._refusal.refused(self.error)
                asked = max(asked, REFUSAL_PAUSE)
            pause = self._backoff.jitter(_HURRIED_PAUSE if self._session.work.is_stopped else math.inf)
            await self.hurry.wait(monotonic() + max(asked, pause))
            try:
                await self._attempt(await self._transport.nodes.pick(monotonic() + _PICK_TIMEOUT), math.inf)
            except KeldaError as failure:
                if not self.may_resume(failure):
                    raise
                self.error, asked = failure, failure.retry_after or 0
                if failure.retryable:
                    text = "a member of consumer group %s keeps reconnecting: %s"
                    self._outages.log(text, hello.group, failure)
        self._refusal.succeeded()
        if self.error is not error and self.error.retryable:
            self._recoveries.log("a member of consumer group %s is connected again", hello.group)

    def take(self, message: SubscribeResponse, now: float) -> None:
        """Takes a message of the stream."""
        self.silence.heard(now)
        if message.HasField("drain"):
            self._drain = message.drain.retry_after_ms / 1000
        elif not message.HasField("assign"):
            self._backoff.reset()
        self._session.take(message, now)

    def disconnect(self, _cause: object = None) -> None:
        """Gives the stream up, without leaving the consumer group."""
        if self.stream is not None:
            self.stream.cancel()
            self.stream = None

    async def _attempt(self, node: Node, deadline: float) -> None:
        hello = SubscribeRequest(hello=self._session.hello)
        stream, first = await self._transport.open(
            node, deadline, lambda metadata: node.consume.Subscribe(metadata=metadata), hello
        )
        if first.welcome.heartbeat_interval_ms <= 0 or first.welcome.silence_ms_max <= 0:
            stream.cancel()
            raise protocol_error("a subscribe stream did not begin with a welcome")
        # An operator may change the filter later, so only the first welcome must have it.
        is_known = first.welcome.filter or any(it.setting == "filter" for it in first.welcome.overrides)
        if hello.hello.filter and not (hello.hello.resume_token or is_known):
            stream.cancel()
            raise ignored_error("filter")
        self.stream = stream
        self.heartbeat_interval = first.welcome.heartbeat_interval_ms / 1000
        self.silence_max = first.welcome.silence_ms_max / 1000
        self.silence, self._drain = Silence(node.traffic, self.silence_max, monotonic()), 0.0
        self._session.take(first, self.silence.heard_at)
