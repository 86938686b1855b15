import asyncio
import math
import random
import re
from collections.abc import Callable, Sequence
from time import monotonic
from typing import TypeVar
from weakref import WeakSet

import grpc
from google.protobuf.message import DecodeError
from google.rpc.status_pb2 import Status
from grpc import StatusCode

from kelda import errors
from kelda._net import proxies
from kelda._net.credentials import Credentials, Metadata
from kelda._net.silence import Patience
from kelda._net.traffic import KEEPALIVE_TIME, PING_TIMEOUT, Traffic
from kelda._version import __version__
from kelda.errors import KeldaError
from kelda.v1.cluster_service_pb2 import GetStatusRequest, GetStatusResponse
from kelda.v1.cluster_service_pb2_grpc import ClusterServiceStub
from kelda.v1.consume_service_pb2_grpc import ConsumeServiceStub
from kelda.v1.group_service_pb2_grpc import GroupServiceStub
from kelda.v1.job_service_pb2_grpc import JobServiceStub
from kelda.v1.produce_service_pb2_grpc import ProduceServiceStub
from kelda.v1.schema_service_pb2_grpc import SchemaServiceStub
from kelda.v1.table_service_pb2_grpc import TableServiceStub
from kelda.v1.topic_service_pb2_grpc import TopicServiceStub
from kelda.v1.transaction_service_pb2_grpc import TransactionServiceStub

AnyCall = TypeVar("AnyCall", bound=grpc.aio.Call)

CLIENT_VERSION = f"kelda-python/{__version__}"

_PROBE_TIMEOUT = 2.0
# Replaces it after no node has answered, until one answers quickly: all of them may be slow.
_SLOW_PROBE_TIMEOUT = 8.0
# That of a probe which only shows whether the connection is busy.
_QUEUED_PROBE_TIMEOUT = 60.0
_PROBE_AGE_MAX = 1.0
# The slowest link needs about as long for so many bytes as a ping may wait behind them.
LARGE_UPLOAD_BYTES = 64 << 10
_OPTIONS = (
    ("grpc.primary_user_agent", CLIENT_VERSION),
    ("grpc.max_receive_message_length", 17 << 20),
    ("grpc.max_send_message_length", 17 << 20),
    # A frozen node closes nothing, so only pings find it.
    ("grpc.keepalive_time_ms", int(KEEPALIVE_TIME * 1000)),
    ("grpc.http2.max_pings_without_data", 0),
    # A fixed window bounds what gRPC buffers for a slow reader.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 << 20),
    ("grpc.http2.max_frame_size", 256 << 10),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # Despite its name, this is the timeout of one attempt to connect.
    ("grpc.min_reconnect_backoff_ms", 5000),
    ("grpc.use_local_subchannel_pool", 1),
    # A connection takes 256 streams. Further streams, and all calls, would wait for one of them to end.
    ("grpc.service_config", '{"connectionScaling": {"maxConnectionsPerSubchannel": 10}}'),
)
# gRPC reports a reset stream with these codes. The broker's own errors have details.
_BROKEN = (StatusCode.CANCELLED, StatusCode.INTERNAL, StatusCode.UNKNOWN)
# gRPC tells of a certificate that it does not accept only in the text of its error.
_DISTRUST = re.compile("CERTIFICATE_VERIFY_FAILED|not in peer certificate|Hostname Verification Check failed")
# A node that is cut off from the others knows of no leader while they have one.
_BLAME = (
    errors.UnavailableError,
    errors.TimedOutError,
    errors.NotReadyError,
    errors.NoLeaderError,
    errors.NoCatalogLeaderError,
    errors.ChangeUnknownError,
    errors.OutcomeUnknownError,
    errors.AuthUnavailableError,
)


class Node:
    """The channel to one address, and what the client knows of its health."""

    def __init__(self, address: str, credentials: Credentials, slowness: Patience) -> None:
        self.address = address
        self.traffic = Traffic(address, lambda: self._ask_status(_QUEUED_PROBE_TIMEOUT)[0])
        self._credentials = credentials
        self._slowness = slowness
        # The present channel, and those from before a renewal of the files of TLS or another ping timeout.
        self._calls: dict[grpc.aio.Channel, WeakSet[grpc.aio.Call]] = {}
        self._connect()
        self.is_ready = self.has_answered = False
        self.probe_error: KeldaError | None = None
        self.probed_at = self.quick_at = -math.inf
        self.probe: asyncio.Task[None] | None = None

    def _connect(self) -> None:
        # A failure at the node's certificate. Later failures do not replace it: of a name with several IP
        # addresses, gRPC reports any one.
        self.distrust: KeldaError | None = None
        self._secured_by = self._credentials.channel
        self._ping_factor = self._slowness.factor(monotonic())
        timeout = self.traffic.ping_timeout = PING_TIMEOUT * self._ping_factor
        options = (
            *_OPTIONS,
            ("grpc.http2.ping_timeout_ms", int(timeout * 1000)),
            # It becomes TCP_USER_TIMEOUT, which finds a frozen node while a full socket holds the ping back.
            ("grpc.keepalive_timeout_ms", int((KEEPALIVE_TIME + timeout) * 1000)),
        )
        if self._secured_by is None:
            self.channel = grpc.aio.insecure_channel(self.address, options)
        else:
            self.channel = grpc.aio.secure_channel(self.address, self._secured_by, options)
        self._calls[self.channel] = WeakSet()
        self.cluster = ClusterServiceStub(self.channel)
        self.consume = ConsumeServiceStub(self.channel)
        self.groups = GroupServiceStub(self.channel)
        self.jobs = JobServiceStub(self.channel)
        self.produce = ProduceServiceStub(self.channel)
        self.schemas = SchemaServiceStub(self.channel)
        self.tables = TableServiceStub(self.channel)
        self.topics = TopicServiceStub(self.channel)
        self.transactions = TransactionServiceStub(self.channel)

    def start(self, start: Callable[[Metadata], AnyCall]) -> tuple[AnyCall, int]:
        """Starts a call with the present credentials. Returns it with their version."""
        version = self._credentials.refresh()
        is_renewed = self._secured_by is not self._credentials.channel
        if is_renewed or self._ping_factor != self._slowness.factor(monotonic()):
            self._connect()
        call = start(self._credentials.metadata)
        self._calls[self.channel].add(call)
        return call, version

    async def close_retired(self) -> None:
        """Closes the earlier channels whose last call has ended."""
        for channel, calls in list(self._calls.items()):
            if channel is not self.channel and all(call.done() for call in calls):
                self._calls.pop(channel, None)
                await channel.close()

    async def close(self) -> None:
        """Ends all calls."""
        for channel in list(self._calls):
            await channel.close()

    def failed(self, cause: grpc.aio.AioRpcError, version: int) -> KeldaError:
        """Returns the error of a call that had this version of the credentials, and learns from it."""
        error = KeldaError.from_status(self._status(cause))
        if error.code == StatusCode.UNAUTHENTICATED and self._credentials.refresh(at_once=True) != version:
            error.retryable = True
        if proxies.is_too_large(error):
            error.retryable = False
        is_lost = error.reason is None and isinstance(error, _BLAME)
        self.has_answered |= not is_lost
        if is_lost and _DISTRUST.search(str(error)) and self._credentials.refresh(at_once=True) == version:
            self.distrust = error
        self.blame(error)
        return error

    def blame(self, error: KeldaError) -> None:
        """Passes the node over until its next probe, if another one could do better."""
        if isinstance(error, _BLAME):
            self.is_ready = False
            self.probed_at = monotonic()

    def note_failed_upload(self, error: KeldaError, size: int) -> None:
        """Lets the pings of the next connection wait longer, if they may have waited behind these bytes.

        An older broker or a proxy may send nothing while it receives.
        """
        if size >= LARGE_UPLOAD_BYTES and "ping timeout" in str(error):
            self._slowness.need(2 * self._ping_factor, monotonic())

    def silent(self) -> KeldaError:
        """Blames the node for its silence, and returns the error."""
        error = errors.TimedOutError(f"{self.address} does not answer")
        self.blame(error)
        return error

    def start_probe(self, *, is_slow: bool = False) -> asyncio.Task[None]:
        """Asks the node whether it can serve, unless that question is under way."""
        if self.probe is None or self.probe.done():
            self.probe = asyncio.create_task(self._probe(is_slow=is_slow))
        return self.probe

    async def _probe(self, *, is_slow: bool) -> None:
        start, timeout = monotonic(), _SLOW_PROBE_TIMEOUT if is_slow else _PROBE_TIMEOUT
        call, version = self._ask_status(timeout)
        try:
            status = await call
            self.has_answered = True
            # gRPC returns None for an answer that it cannot decode.
            self.is_ready, self.probe_error = status is not None and status.ready, None
        except grpc.aio.AioRpcError as cause:
            error = self.failed(cause, version)
            # Any other error is an answer, such as that of a proxy that forbids this method.
            self.is_ready = not isinstance(error, _BLAME)
            is_answer = self.is_ready or isinstance(error, errors.AuthUnavailableError)
            self.probe_error = None if is_answer else error
        self.probed_at = monotonic()
        if not self.probe_error and self.probed_at - start < _PROBE_TIMEOUT:
            self.quick_at = self.probed_at

    def _ask_status(
        self, timeout: float
    ) -> tuple["grpc.aio.UnaryUnaryCall[GetStatusRequest, GetStatusResponse]", int]:
        return self.start(lambda it: self.cluster.GetStatus(GetStatusRequest(), timeout=timeout, metadata=it))

    def _status(self, cause: grpc.aio.AioRpcError) -> Status:
        details = (cause.trailing_metadata() or grpc.aio.Metadata()).get("grpc-status-details-bin")
        if isinstance(details, bytes):
            try:
                return Status.FromString(details)
            except DecodeError:
                pass
        code = StatusCode.UNAVAILABLE if cause.code() in _BROKEN else cause.code()
        return Status(code=code.value[0], message=f"{self.address}: {proxies.explain(cause.details() or '')}")


class Nodes:
    """Chooses among the nodes. It probes them only while the client is in use."""

    def __init__(self, addresses: Sequence[str], credentials: Credentials) -> None:
        # Whether large uploads have met silence. The nodes probably share one link.
        self._slowness = Patience()
        self._nodes = [Node(it, credentials, self._slowness) for it in addresses]
        self._turn = random.randrange(len(addresses))
        self._unanswered_at = -math.inf
        self._is_closed = False

    async def pick(self, deadline: float, *, sure: bool = False) -> Node:
        """Returns the next node that can serve, otherwise one that answers.

        With `sure`, the node has answered just now, so a call that cannot be repeated is not spent on a dead
        one.
        """
        for node in self._nodes:
            await node.close_retired()
        if len(self._nodes) == 1:
            (only,) = self._nodes
            if not sure or only.channel.get_state() == grpc.ChannelConnectivity.READY:
                return only
        for node in self._nodes:
            if not node.is_ready and monotonic() >= node.probed_at + _PROBE_AGE_MAX:
                self._start_probe(node)
        ready = [] if sure else [node for node in self._nodes if node.is_ready]
        return self._next(ready or await self._ask_all(deadline, sure=sure))

    def moved_at(self) -> float:
        """Returns when a slow link was last seen at work."""
        return max(node.traffic.moved_at for node in self._nodes)

    def check_trust(self) -> None:
        """Gives up if no node has ever answered, and the certificates of all are refused."""
        if all(node.distrust is not None and not node.has_answered for node in self._nodes):
            error = errors.UnavailableError(
                "the certificate of no node is trusted; check the CA file, and that the certificate names "
                f"the host and has not expired: {'; '.join(str(node.distrust) for node in self._nodes)}"
            )
            error.retryable = False
            for node in self._nodes:
                node.distrust = None
            raise error from None

    def is_outdone(self, node: Node, upload_bytes: int = 0) -> bool:
        """Whether a node that owes an answer cannot serve while another one can. Ask again to learn more.

        A large upload leaves only one node so, since it may hold up the probes of each.
        """
        if upload_bytes < LARGE_UPLOAD_BYTES:
            return self._is_outdone(node)
        if (factor := self._slowness.factor(monotonic())) > 1:
            self._slowness.need(factor, monotonic())
            return False
        if is_outdone := self._is_outdone(node):
            self._slowness.need(2, monotonic())
        return is_outdone

    def _is_outdone(self, node: Node) -> bool:
        if len(self._nodes) == 1:
            return False
        for each in self._nodes:
            if monotonic() >= each.probed_at + _PROBE_AGE_MAX:
                self._start_probe(each)
        # On a slow link, its probes wait behind the large message too.
        is_busy = node.traffic.may_be_moving() and isinstance(node.probe_error, errors.TimedOutError)
        return not (node.is_ready or is_busy) and any(other.is_ready for other in self._nodes)

    async def close(self) -> None:
        """Ends all probes and calls."""
        self._is_closed = True
        probes = [node.probe for node in self._nodes if node.probe is not None]
        for probe in probes:
            probe.cancel()
        await asyncio.gather(*probes, return_exceptions=True)
        for node in self._nodes:
            await node.close()

    def _start_probe(self, node: Node) -> asyncio.Task[None]:
        return node.start_probe(is_slow=all(it.quick_at < self._unanswered_at for it in self._nodes))

    def _next(self, nodes: Sequence[Node]) -> Node:
        self._turn += 1
        return nodes[self._turn % len(nodes)]

    async def _ask_all(self, deadline: float, *, sure: bool) -> list[Node]:
        probes = {self._start_probe(node): node for node in self._nodes}
        pending = set(probes)
        while pending and (left := deadline - monotonic()) > 0:
            done, pending = await asyncio.wait(pending, timeout=left, return_when=asyncio.FIRST_COMPLETED)
            if self._is_closed:
                raise errors.ClosedError("the client is closed")
            if ready := [probes[probe] for probe in done if probes[probe].is_ready]:
                return ready
        if answering := [node for node in self._nodes if node.probe not in pending and not node.probe_error]:
            return answering
        if pending:
            raise errors.TimedOutError("no node answered in time")
        self._unanswered_at = monotonic()
        # A node that is too slow for a probe may still make the deadline of the call.
        slow = [node for node in self._nodes if isinstance(node.probe_error, errors.TimedOutError)]
        if slow and not sure:
            return slow
        causes = "; ".join(str(node.probe_error) for node in self._nodes)
        raise errors.UnavailableError(f"no node answers: {causes}")
