"""Spans and `traceparent`, if the API of OpenTelemetry is installed."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext

from kelda._record import Record
from kelda._version import __version__
from kelda.errors import KeldaError
from kelda.v1.record_pb2 import LogRecord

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


def has_sdk() -> bool:
    """Whether spans go anywhere. This reads the environment, so do not ask for each record."""
    return _INSTALLED and not isinstance(trace.get_tracer_provider(), _WITHOUT_SDK)


def has_context() -> bool:
    """Whether the caller is inside a trace."""
    return _INSTALLED and trace.get_current_span().get_span_context().is_valid


def start_send(topic: str, record: LogRecord) -> trace.Span:
    """Starts the span of a record, and puts its context into the headers unless they have one."""
    span = _TRACER.start_span(
        f"send {topic}", kind=trace.SpanKind.PRODUCER, attributes=_attributes("send", topic)
    )
    if all(header.key != "traceparent" for header in record.headers):
        carrier: dict[str, str] = {}
        is_valid = span.get_span_context().is_valid
        _PROPAGATOR.inject(carrier, trace.set_span_in_context(span) if is_valid else None)
        for key, value in carrier.items():
            record.headers.add(key=key, value=value.encode())
    return span


def end_sends(spans: Sequence[trace.Span], partition: int | None, error: BaseException | None) -> None:
    """Ends the spans of records that have their result."""
    for span in spans:
        if partition is not None:
            span.set_attribute("messaging.destination.partition.id", str(partition))
        if error is not None:
            reason = error.reason if isinstance(error, KeldaError) else None
            span.set_attribute("error.type", reason or type(error).__name__)
            span.set_status(trace.StatusCode.ERROR, str(error))
        span.end()


def process(group: str, record: Record, *, with_sdk: bool) -> AbstractContextManager[object]:
    """Returns the span around a handler, below the context of the record."""
    if not _INSTALLED:
        return nullcontext()
    carrier = {
        key: value.decode(errors="replace")
        for key, value in record.headers
        if key in ("traceparent", "tracestate")
    }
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


def _attributes(operation: str, topic: str) -> dict[str, str]:
    return {
        "messaging.system": "kelda",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
    }
