"""`traceparent`, and spans if the API of OpenTelemetry is installed."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar

from kelda._record import Record
from kelda._version import __version__
from kelda.errors import InvalidArgumentError, KeldaError
from kelda.v1.record_pb2 import LogRecord
from kelda.v1.table_service_pb2 import PutKeyRequest

try:
    from opentelemetry import trace
    from opentelemetry.context import Context
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _INSTALLED = False
else:
    _INSTALLED = True
    _TRACER = trace.get_tracer("kelda", __version__)
    # Not the global propagator: the header is a contract between clients, whatever this process has set up.
    _PROPAGATOR = TraceContextTextMapPropagator()
    _WITHOUT_SDK = (trace.ProxyTracerProvider, trace.NoOpTracerProvider)

_NAMES = ("traceparent", "tracestate")
_TRACEPARENT = re.compile(r"(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}(-.*)?")
_HEADERS_MAX = 64
# Without the API, this takes the trace headers of a handler's input to its outputs.
_INPUT: ContextVar[Mapping[str, str] | None] = ContextVar("kelda_trace", default=None)


def has_sdk() -> bool:
    """Whether spans go anywhere. This reads the environment, so do not ask for each record."""
    return _INSTALLED and not isinstance(trace.get_tracer_provider(), _WITHOUT_SDK)


def has_context() -> bool:
    """Whether the caller is inside a trace."""
    return trace.get_current_span().get_span_context().is_valid if _INSTALLED else bool(_INPUT.get())


def start_send(topic: str, record: LogRecord) -> trace.Span | None:
    """Starts the span of a record, and puts its context into the headers unless they have one."""
    if not _INSTALLED:
        _inject(record, _INPUT.get() or {})
        return None
    span = _TRACER.start_span(
        f"send {topic}", kind=trace.SpanKind.PRODUCER, attributes=_attributes("send", topic)
    )
    carrier: dict[str, str] = {}
    _PROPAGATOR.inject(carrier, trace.set_span_in_context(span) if span.get_span_context().is_valid else None)
    _inject(record, carrier)
    return span


def end_sends(spans: Sequence[trace.Span | None], partition: int | None, error: BaseException | None) -> None:
    """Ends the spans of records that have their result."""
    for span in filter(None, spans):
        if partition is not None:
            span.set_attribute("messaging.destination.partition.id", str(partition))
        if error is not None:
            reason = error.reason if isinstance(error, KeldaError) else None
            span.set_attribute("error.type", reason or type(error).__name__)
            span.set_status(trace.StatusCode.ERROR, str(error))
        span.end()


def process(group: str, record: Record, *, with_sdk: bool) -> AbstractContextManager[object]:
    """Returns the span around a handler, below the context of the record."""
    carrier = {key: value.decode(errors="replace") for key, value in record.headers if key in _NAMES}
    if not _INSTALLED:
        is_traced = carrier and _TRACEPARENT.fullmatch(carrier.get("traceparent", ""))
        return _INPUT.set(carrier if is_traced else None)
    parent = _PROPAGATOR.extract(carrier, Context()) if carrier else Context()
    if not with_sdk:
        # The context still passes on to the records that the handler sends.
        return trace.use_span(trace.get_current_span(parent)) if carrier or has_context() else nullcontext()
    attributes = _attributes("process", record.topic) | {
        "messaging.consumer.group.name": group,
        "messaging.destination.partition.id": str(record.partition),
        "messaging.message.id": str(record.offset),
    }
    return _TRACER.start_as_current_span(
        f"process {record.topic}", parent, trace.SpanKind.CONSUMER, attributes
    )


def lacking(record: LogRecord) -> list[str]:
    """Returns the names of the headers that `start_send` may add."""
    own = [header.key for header in record.headers]
    return [] if "traceparent" in own else [name for name in _NAMES if name not in own]


def remove(record: LogRecord | PutKeyRequest, names: Collection[str]) -> bool:
    """Takes the headers out again that a record was `lacking`. Returns whether it had any."""
    indexes = [index for index, header in enumerate(record.headers) if header.key in names]
    for index in reversed(indexes):
        del record.headers[index]
    return bool(indexes)


def is_too_large(error: KeldaError) -> bool:
    """Whether a size may be the cause of this refusal. The library's own checks give no reason."""
    return isinstance(error, InvalidArgumentError) or (error.reason or "").endswith("_TOO_LARGE")


async def or_untraced[T](call: Callable[[], Awaitable[T]], untrace: Callable[[], bool]) -> T:
    """A trace must not cost records their delivery. A call that is refused for a size has stored nothing."""
    try:
        return await call()
    except KeldaError as error:
        if not (is_too_large(error) and untrace()):
            raise
    return await call()


def _inject(record: LogRecord, carrier: Mapping[str, str]) -> None:
    """A trace must not make the broker refuse a record for the number of its headers."""
    own = [header.key for header in record.headers]
    added = {key: value for key, value in carrier.items() if key not in own}
    if "traceparent" in added and len(own) + len(added) <= _HEADERS_MAX:
        for key, value in added.items():
            record.headers.add(key=key, value=value.encode())


def _attributes(operation: str, topic: str) -> dict[str, str]:
    return {
        "messaging.system": "kelda",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
    }
