import asyncio
import math
import re
import socket
from collections.abc import Callable, Iterable, Sequence
from contextvars import Context

from kelda._admin import Admin
from kelda._append import Appended, NewRecord, append, checked_key
from kelda._environment import connection
from kelda._group_options import Mode, group_topics, parse_mode, queue_config, to_ms
from kelda._log import logger
from kelda._member.handler import Callback, Handler
from kelda._member.member import Member
from kelda._member.program import Program
from kelda._member.session import Session
from kelda._member.work import EXTENSION_LIMIT, Settings
from kelda._net import address
from kelda._net.credentials import Credentials, File, Tls
from kelda._net.nodes import CLIENT_VERSION
from kelda._net.process import PROCESS
from kelda._net.silence import Default
from kelda._net.transport import DEFAULT_TIMEOUT, Transport
from kelda._position import Position, Start, start_position
from kelda._producer.producer import Producer
from kelda._reader.progress import Gap
from kelda._reader.reader import Reader
from kelda._resource import Resource, cancel
from kelda._tables.key_value import KeyValue
from kelda._tables.table import Table
from kelda._tables.writers import Writers
from kelda._transaction import Output, add_job, transact
from kelda._values import Value
from kelda.batch import Compression
from kelda.errors._base import require, require_type
from kelda.v1.group_pb2 import GROUP_MODE_LOG
from kelda.v1.job_service_pb2 import AddJobRequest, AddJobResponse
from kelda.v1.record_pb2 import RECORD_FORMAT_RECORDS
from kelda.v1.subscribe_pb2 import SubscribeHello
from kelda.v1.transaction_service_pb2 import TransactAck, TransactCommit, TransactCondition, TransactRequest

# A partition has no other reader, so reading ahead takes nothing from anybody. Small records take much more
# memory than buffer_bytes counts, so the prefetch grows only up to a number of handlers.
_LOG_PREFETCH = 1000
_LOG_PREFETCH_HANDLERS_MAX = 32
_PROCESSING_TIMEOUT_MS = 300_000
# Older brokers refuse more. Newer ones take the processing timeout for 0.
_REVOKE_TIMEOUT_MS_MAX = 3_600_000


class Client:
    """Connections to a cluster, for one event loop. It connects at its first use.

    Args:
        servers: Addresses of nodes as `host:port`, in a list or with commas or line breaks between. The
            client uses the first that answers at once, and then spreads calls and streams over all that can
            serve. An address may begin with `http://`, or with `https://`, which turns TLS on.
        tls: Turns TLS on.
        token: A token of the cluster, or a JWT, for every call.
        token_file: A file with that token. The client reads it again after a second, and after
            UNAUTHENTICATED. If the token has changed, the client repeats the call.
        timeout: Seconds for all attempts of one call. A reader tries so long to open a stream, and a member
            to join. Unless you give it, a following reader that has opened waits for ever, and so does a
            running member or following reader whose grant is removed or whose renewable credentials fail.
            The default also waits while a slow link carries a large message.

    Raises:
        kelda.errors.InvalidArgumentError: An argument is not valid.
        kelda.errors.UnsupportedRuntimeError: gRPC cannot work in this process.
        OSError: A file cannot be read.
    """

    def __init__(
        self,
        servers: str | Sequence[str] = "127.0.0.1:8080",
        *,
        tls: Tls | None = None,
        token: str | None = None,
        token_file: File | None = None,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> None:
        PROCESS.check()
        require_type(tls, Tls | None, "tls")
        require_type(token, str | None, "token")
        addresses, tls = address.parse(servers, tls)
        require(timeout > 0, "timeout must be above 0")
        self._transport = Transport(addresses, Credentials(tls, token, token_file), timeout)
        self._open: dict[Resource, None] = {}
        self._writers = Writers()
        self._closing: asyncio.Task[None] | None = None
        self._is_reported = False
        self.admin: Admin = Admin(self._transport)
        """Manages topics, consumer groups, quotas and the cluster."""

    @classmethod
    def from_env(
        cls,
        *,
        tls: Tls | None = None,
        token: str | None = None,
        token_file: File | None = None,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> "Client":
        """Makes a client from the variables of the command line. An argument replaces its variables.

        They are `KELDA_SERVER`, `KELDA_CA_FILE`, `KELDA_CERT_FILE`, `KELDA_KEY_FILE`, and `KELDA_TOKEN` or
        `KELDA_TOKEN_FILE`. Without TLS, the token of a variable goes only to this machine.

        Raises:
            kelda.errors.InvalidArgumentError: A variable is not valid, or contradicts another.
        """
        return cls(**connection(tls, token, token_file), timeout=timeout)

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes its members, then its readers, tables and producers, and then its connections.

        It raises their error, and logs further ones. In a handler, it only begins the close, because that
        waits for the handler. Call it again outside, as `with` does, to wait for the end.

        Producers have their delivery timeout to store their records.
        """
        if PROCESS.is_forked:
            return
        for member in self._members():
            member.stop()
        if self._closing is None:
            # In the caller's context, the task would count as a part of its handler.
            self._closing = Context().run(asyncio.create_task, self._close())
        if self._is_in_handler():
            return
        try:
            await asyncio.wait([self._closing])
        finally:
            await cancel(self._closing)
        if not (self._is_reported or self._closing.cancelled()):
            self._is_reported = True
            self._closing.result()

    def producer(
        self,
        topic: str,
        *,
        compression: Compression = "none",
        linger: float | None = None,
        batch_bytes: int = 512 << 10,
        buffer_bytes: int = 32 << 20,
        delivery_timeout: float = Default(120.0),
    ) -> Producer:
        """Returns a producer. The opening raises `kelda.errors.UnknownTopicError` if the topic is missing.

        Args:
            topic: The topic.
            compression: How to compress batches. A batch that would grow is sent as it is.
            linger: Seconds that a batch waits for more records. None: it waits only while 16 or more
                records are in flight; at most 5 ms if those are for other partitions.
            batch_bytes: Size of a full batch before compression, at most the limit of the topic.
            buffer_bytes: `send` waits while the records without a result have this size.
            delivery_timeout: Seconds until a record without an ack fails, at most 12 hours. They start again
                whenever the broker says that a quota slows the producer. The default also starts again
                with each ack of the oldest batch, so a backlog may take as long as the link needs.
        """
        return Producer(
            self._transport,
            self._open,
            topic,
            compression=compression,
            linger=linger,
            batch_bytes=batch_bytes,
            buffer_bytes=buffer_bytes,
            delivery_timeout=delivery_timeout,
        )

    async def append(
        self,
        topic: str,
        records: Iterable[NewRecord | Value],
        *,
        partition: int | None = None,
        idempotency_key: str | None = None,
        expected_offset: int | None = None,
    ) -> Appended:
        """Stores records with one call. Each partition takes all of its share, or nothing.

        Args:
            topic: The topic.
            records: Values as in `Producer.send`, or `NewRecord`s.
            partition: The partition of all records, whatever their keys are.
            idempotency_key: Makes a repeat of the call store nothing twice, within the topic's window; also
                one by another process. Without it, the client does not repeat the call after an unknown
                outcome.
            expected_offset: Store the records only if the first gets this offset. It needs `partition`.

        Raises:
            kelda.errors.ExpectedOffsetMismatchError: The partition ends at another offset.
            kelda.errors.IdempotencyKeyReusedError: The key was used for other records.
            kelda.errors.KeldaError: Any other failure.
        """
        return await append(self._transport, topic, records, partition, idempotency_key, expected_offset)

    async def transact(
        self,
        outputs: Sequence[Output] = (),
        *,
        conditions: Iterable[TransactCondition] = (),
        commits: Iterable[TransactCommit] = (),
        acks: Iterable[TransactAck] = (),
        idempotency_key: str | None = None,
        ordered: bool = False,
    ) -> Appended:
        """Appends records, commits offsets and acks records if all conditions hold: all of it, or none.

        After an unknown outcome, the call is repeated if it has an idempotency key, a commit or an ack.
        Each output gets a receipt, with the offset -1 if the broker no longer knows it.

        Args:
            outputs: The records. Those with the same `topic` and `partition` keep their order.
            conditions: On the end of a partition, or on a key.
            commits: Offsets of consumer groups in LOG mode. A member has `Transform` for these.
            acks: Leased records.
            idempotency_key: Makes a repeat of the call harmless, also one by another process.
            ordered: Lock the end of each partition that gets records until they are visible.

        Raises:
            kelda.errors.AlreadySettledError: An input is done already, perhaps by an earlier attempt.
            kelda.errors.KeldaError: Any other failure. After a retryable one, it may have committed.
        """
        key = checked_key(idempotency_key)
        request = TransactRequest(
            conditions=conditions, commits=commits, acks=acks, idempotency_key=key, ordered=ordered
        )
        return await transact(self._transport, request, outputs)

    async def add_job(
        self,
        topic: str,
        record: NewRecord | Value,
        *,
        group: str,
        unique_key: str,
        idempotency_key: str | None = None,
    ) -> AddJobResponse:
        """Appends a job, unless one with its unique key waits or runs. `added` of the result tells which.

        Args:
            topic: The topic.
            record: The job, as in `append`.
            group: The queue that runs it. That must exist, and read the topic.
            unique_key: 1 to 1,024 bytes. It is independent of the key of the record.
            idempotency_key: Lets the client repeat the call after an unknown outcome.
        """
        request = AddJobRequest(topic=topic, group=group, unique_key=unique_key)
        return await add_job(self._transport, request, record, idempotency_key)

    def reader(
        self,
        topic: str,
        *,
        start: Start | Position = "earliest",
        follow: bool = False,
        partitions: Iterable[int] | None = None,
        on_gap: Callable[[Gap], object] | None = None,
        filter: str | None = None,  # noqa: A002
        skip_damaged: bool = False,
    ) -> Reader:
        """Returns a reader. The opening fixes its start.

        Args:
            topic: The topic.
            start: `"earliest"`, `"latest"`, an offset, a `datetime`, or the position of an earlier reader.
                Partitions that a position lacks start at their oldest record.
            follow: Wait for new records. Otherwise the reader ends where the topic ended at the opening.
            partitions: The partitions to read. None: all, and with `follow` also those that are added later.
            on_gap: If the next record is deleted, the reader calls this and goes on at the oldest record.
                None: it raises `kelda.errors.OffsetOutOfRangeError` instead. The same holds for missed
                deletions, and `kelda.errors.DeletionsMissedError`.
            filter: A CEL expression, such as `value.total > 100`. The broker sends only the records that
                match, and the position also moves past the others.
            skip_damaged: Go on after records that are damaged on all replicas, and tell `on_gap` or the log.
                Otherwise the reader raises `kelda.errors.CorruptDataError`.
        """
        return Reader(
            self._transport,
            self._open,
            topic,
            start=start,
            follow=follow,
            partitions=partitions,
            on_gap=on_gap,
            expression=filter,
            skip_damaged=skip_damaged,
        )

    def kv(self, topic: str) -> KeyValue:
        """Returns the calls that read and write a topic by key."""
        return KeyValue(self._transport, self._writers, topic)

    def table(self, topic: str) -> Table:
        """Returns a local table that follows a topic. The opening does not wait for its records."""
        return Table(self._transport, self._open, topic)

    def member(
        self,
        handler: Handler,
        /,
        *,
        group: str,
        topics: str | Sequence[str] | None = None,
        mode: Mode = "log",
        start: Start = "earliest",
        concurrency: int = 1,
        prefetch: int | None = None,
        buffer_bytes: int = 16 << 20,
        instance_id: str | None = None,
        session_timeout: float | None = None,
        processing_timeout: float | None = None,
        lease: float | None = None,
        attempts_max: int | None = None,
        retry_delay: float | None = None,
        extension_limit: float | None = None,
        revoke_timeout: float | None = None,
        reconnect_timeout: float | None = None,
        on_assign: Callback | None = None,
        on_revoke: Callback | None = None,
        filter: str | None = None,  # noqa: A002
        follow_declared_filter: bool = False,
    ) -> Member:
        """Returns a member of a consumer group. The opening joins the consumer group, or creates it.

        `lease`, `attempts_max` and `retry_delay` change the whole queue; None keeps its value. A value that
        `Admin.create_group` or `Admin.update_group` has declared stays, and the member logs both once.

        Args:
            handler: The member calls it with each record, or a `BatchHandler` with lists of them.
                A `Transform` returns outputs, which are stored exactly once.
            group: Name of the consumer group.
            topics: The topic or topics of this member. The consumer group gains those that it lacks.
                None: all topics of a consumer group that exists.
            mode: `"log"`: each partition has one owner, which reads it in order. `"queue"`: any member gets
                any record. `"queue_by_key"`: a queue that keeps the order of each key. Another mode than the
                consumer group has raises `kelda.errors.GroupMismatchError`.
            start: Where a new consumer group starts.
            concurrency: Most handlers at a time. A partition in LOG mode has at most one, and so has a key
                in `"queue_by_key"`.
            prefetch: Records to fetch ahead. None: 1,000 for each handler in LOG mode; in a queue, about
                100 ms of the handlers' work, and at most 256.
            buffer_bytes: The member asks for no records while those that wait or run have this size.
            instance_id: Makes the member static: a restart with this id moves no partition.
            session_timeout: Seconds that a silent member keeps its partitions and leases. None: 10.
            processing_timeout: Seconds that the member may let records wait without progress. None: 300.
            lease: Seconds of a lease.
            attempts_max: A record becomes a dead letter after so many failed deliveries.
            retry_delay: Seconds after the first failed delivery. It doubles with each further one.
            extension_limit: Queues: after a handler has run for so many seconds, it gets its stop signal,
                and its lease runs out. None: `processing_timeout` if that is given, otherwise an hour.
                `math.inf`: no limit.
            revoke_timeout: LOG: seconds that a rebalance waits for a handler. None: the processing timeout.
            reconnect_timeout: The member ends after so many seconds without a stream. None: never.
            on_assign: LOG: gets the partitions that the member has gained, before their first handler. It
                may be async. No handler starts during a callback, and its exception ends the member.
            on_revoke: The same for partitions that the member gives up or has lost, after their last
                handler. A rebalance and a close wait for it.
            filter: The CEL filter of a new consumer group. If that exists with another filter or with none,
                the opening raises `kelda.errors.GroupMismatchError`: change it with `Admin.update_group`.
            follow_declared_filter: If the consumer group has declared another filter, join all the same, get
                the records that match that one, and log both.
        """
        group_mode = parse_mode(mode)
        is_log = group_mode == GROUP_MODE_LOG
        require_type(group, str, "group")
        require_type(filter, str | None, "filter")
        require(concurrency > 0 and buffer_bytes > 0, "concurrency and buffer_bytes must be above 0")
        require(prefetch is None or prefetch >= 0, "prefetch must not be negative")
        require(extension_limit is None or extension_limit > 0, "extension_limit must be above 0")
        require(reconnect_timeout is None or reconnect_timeout > 0, "reconnect_timeout must be above 0")
        program = Program(group, handler, on_assign, on_revoke)
        require(is_log or not program.has_callbacks, "a queue has no on_assign and no on_revoke")
        if prefetch is None and is_log:
            prefetch = _LOG_PREFETCH * min(concurrency, _LOG_PREFETCH_HANDLERS_MAX)
        processing_ms = to_ms(processing_timeout, "processing_timeout") or 0
        revoke_ms = 0 if processing_ms > _REVOKE_TIMEOUT_MS_MAX else processing_ms or _PROCESSING_TIMEOUT_MS
        hello = SubscribeHello(
            group=group,
            topics=None if topics is None else group_topics(topics),
            mode=group_mode,
            start=start_position(start),
            config=queue_config(lease, attempts_max, retry_delay),
            member_id=re.sub("[^a-zA-Z0-9._-]", "-", socket.gethostname())[:100],
            instance_id=instance_id or "",
            session_timeout_ms=to_ms(session_timeout, "session_timeout") or 0,
            processing_timeout_ms=processing_ms,
            revoke_timeout_ms=to_ms(revoke_timeout, "revoke_timeout") or revoke_ms,
            # Credit counts the compressed bytes of batches, and so would not bound the memory.
            format=RECORD_FORMAT_RECORDS,
            client_version=CLIENT_VERSION,
            filter=filter or "",
            follow_declared_filter=follow_declared_filter,
        )
        limit = extension_limit or processing_ms / 1000 or EXTENSION_LIMIT
        settings = Settings(
            concurrency, prefetch, buffer_bytes, program.batch_records or 1, limit, program.has_callbacks
        )
        return Member(
            self._transport, self._open, Session(hello, settings), program, reconnect_timeout or math.inf
        )

    def _members(self) -> list[Member]:
        # The sync face asks from other threads, so this takes a copy.
        return [resource for resource in list(self._open) if isinstance(resource, Member)]

    def _is_in_handler(self) -> bool:
        return any(member._is_in_handler() for member in self._members())

    async def _close(self) -> None:
        if not self._open:
            await self._transport.close()
            return
        try:
            # Members go first, because their handlers may still send, or open a producer.
            closes = [
                it.close(None) if isinstance(it, Producer) else it.close()
                for it in self._members() or self._open
            ]
            if failures := [it for it in await asyncio.gather(*closes, return_exceptions=True) if it]:
                for further in failures[1:]:
                    logger.error("a further close has failed: %r", further)
                raise failures[0]
        finally:
            await self._close()
