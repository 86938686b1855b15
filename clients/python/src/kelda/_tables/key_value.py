from collections.abc import AsyncIterator, Callable
from types import EllipsisType
from typing import TypeVar

import grpc
from google.protobuf.message import Message

from kelda import _tracing
from kelda._net.nodes import Node
from kelda._net.stream import Response
from kelda._net.transport import Transport, may_have_effect
from kelda._tables.entry import Current, Entry, to_entry, to_key
from kelda._tables.watch import watch
from kelda._tables.writers import REFUSALS, Writers
from kelda._values import Headers, to_wire
from kelda.errors import KeldaError, KeyNotFoundError, UnavailableError
from kelda.errors._base import require, require_type
from kelda.v1 import table_service_pb2 as tables

_Write = TypeVar("_Write", tables.PutKeyRequest, tables.DeleteKeyRequest)
# A lost grant or a full index refuses only the last attempt, and says nothing of an earlier one.
_LATE_REFUSALS = (
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.UNAUTHENTICATED,
)


class KeyValue:
    """Reads and writes a topic by key. `Client.kv` makes it, and it needs no close.

    The topic needs `key_index`. `get`, `put` and `delete` are linearizable, and no retry stores a write
    twice. A write that has failed with a retryable error may have been stored.
    """

    def __init__(self, transport: Transport, writers: Writers, topic: str) -> None:
        """@private"""  # noqa: D415
        require_type(topic, str, "topic")
        self._transport = transport
        self._writers = writers
        self._topic = topic

    async def get(self, key: bytes | str) -> Entry | None:
        """Returns the newest record of a key, or None if the key is absent."""
        request = tables.GetKeyRequest(topic=self._topic, key=to_key(key))
        try:
            response = await self._transport.call(lambda node: node.tables.GetKey, request)
        except KeyNotFoundError:
            return None
        return to_entry(response.entry, self._topic)

    async def put(
        self,
        key: bytes | str,
        value: bytes | str | Message,
        *,
        if_revision: int | EllipsisType | None = ...,
        if_absent: bool = False,
        if_present: bool = False,
        ttl_ms: int | None = None,
        headers: Headers | None = None,
    ) -> int:
        """Writes a key, with at most one condition. Returns the new revision, which may be 0.

        Args:
            key: The key.
            value: As in `Producer.send`, but not None.
            if_revision: Write only if the key has this revision. None is that of an absent key.
            if_absent: Write only if the key is absent.
            if_present: Write only if the key is present.
            ttl_ms: The broker deletes the key after so much time, unless it has changed.
            headers: Names and values, at most 64.

        Raises:
            kelda.errors.RevisionMismatchError: The condition does not hold. The error has the `revision`.
        """
        _check_condition(if_revision, if_absent, if_present)
        require(value is not None, "value must not be None: use delete")
        record = to_wire(value, to_key(key), headers, None, None, None, ttl_ms)
        is_traced = _tracing.has_sdk() or _tracing.has_context()
        added = _tracing.lacking(record)
        spans = [_tracing.start_send(self._topic, record)] if is_traced else []
        request = tables.PutKeyRequest(
            topic=self._topic, key=record.key, value=record.value, headers=record.headers, ttl_ms=ttl_ms
        )
        if isinstance(if_revision, int):
            request.if_revision = if_revision
        elif if_absent or if_revision is None:
            request.if_absent = True
        elif if_present:
            request.if_present = True
        try:
            response = await _tracing.or_untraced(
                lambda: self._write(lambda node: node.tables.PutKey, request),
                lambda: _tracing.remove(request, added),
            )
        except BaseException as error:
            _tracing.end_sends(spans, None, error)
            raise
        _tracing.end_sends(spans, response.partition, None)
        return response.revision

    async def delete(
        self, key: bytes | str, *, if_revision: int | EllipsisType = ..., if_present: bool = False
    ) -> int:
        """Deletes a key, with a condition as in `put`. Returns the revision of the tombstone."""
        require(if_revision is not None, "if_revision of a delete must not be None")
        _check_condition(if_revision, if_present)
        request = tables.DeleteKeyRequest(topic=self._topic, key=to_key(key))
        if isinstance(if_revision, int):
            request.if_revision = if_revision
        elif if_present:
            request.if_present = True
        return (await self._write(lambda node: node.tables.DeleteKey, request)).revision

    async def _write(
        self, method: Callable[[Node], "grpc.aio.UnaryUnaryMultiCallable[_Write, Response]"], request: _Write
    ) -> Response:
        """Replaces a refused writer once, unless an attempt may have been stored."""
        may_replace, is_in_doubt = True, False

        async def attempt(node: Node, deadline: float) -> Response:
            nonlocal is_in_doubt
            try:
                return await self._transport.call_once(method, request, node, deadline)
            except KeldaError as error:
                is_in_doubt |= error.retryable and may_have_effect(error)
                raise

        while True:
            try:
                with self._writers.lend() as writer:
                    request.writer.CopyFrom(writer)
                    return await self._transport.repeat(attempt)
            except KeldaError as error:
                if is_in_doubt and error.code in _LATE_REFUSALS:
                    message = f"an attempt may be stored, and its repeat was refused: {error}"
                    raise UnavailableError(message) from error
                if not (may_replace and isinstance(error, REFUSALS)):
                    raise
                may_replace = False

    async def list(self, prefix: bytes | str = b"") -> AsyncIterator[Entry]:
        """Iterates over the present keys. It scans the topic; a key that changes meanwhile may come again."""
        request = tables.ListKeysRequest(topic=self._topic, prefix=to_key(prefix, "prefix"))
        while True:
            page = await self._transport.call(lambda node: node.tables.ListKeys, request)
            for entry in page.entries:
                yield to_entry(entry, self._topic)
            if not page.next_page_token:
                return
            request.page_token, request.topic_id = page.next_page_token, page.topic_id

    async def revisions(self, key: bytes | str, after: int | None = None) -> AsyncIterator[Entry]:
        """Iterates over the records of a key since it was last absent, or `after` a revision, oldest first.

        On a compacted topic, a key has only its newest record.
        """
        _check_revision(after, "after")
        request = tables.ListKeyRevisionsRequest(topic=self._topic, key=to_key(key), after_revision=after)
        while True:
            page = await self._transport.call(lambda node: node.tables.ListKeyRevisions, request)
            for entry in page.entries:
                yield to_entry(entry, self._topic)
            if not page.next_page_token:
                return
            request.page_token, request.topic_id = page.next_page_token, page.topic_id

    def watch(
        self, key: bytes | str | None = None, *, prefix: bytes | str | None = None
    ) -> AsyncIterator[Entry | Current]:
        """Iterates over the present values of a key, a prefix or all keys, one `Current`, and the changes.

        It resumes as a following reader does, until the caller stops. If it falls behind, it may get only
        the newest change of a key. The close of the client raises `kelda.errors.ClosedError`.

        Raises:
            kelda.errors.DeletionsMissedError: It has fallen too far behind. Discard its entries, and watch
                again.
        """
        require(key is None or prefix is None, "give key or prefix, not both")
        request = tables.WatchKeysRequest(topic=self._topic)
        if key is not None:
            request.key = to_key(key)
        elif prefix is not None:
            request.prefix = to_key(prefix, "prefix")
        return watch(self._transport, request)


def _check_condition(revision: int | EllipsisType | None, *others: bool) -> None:
    if revision is not ...:
        _check_revision(revision, "if_revision")
    require(sum(map(bool, (revision is not ..., *others))) <= 1, "give at most one condition")


def _check_revision(revision: int | None, name: str) -> None:
    require_type(revision, int | None, name)
    require(revision is None or 0 <= revision < 2**63, f"{name} is out of range")
