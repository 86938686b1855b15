import asyncio
from collections.abc import Awaitable, Callable

import pytest
from broker import Broker, until
from google.protobuf.message import Message
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import kelda
from kelda import _tracing, errors
from kelda._net.transport import Transport
from kelda._transaction import checked_outputs
from kelda.v1.record_pb2 import Header, LogRecord

CURRENT = trace.NonRecordingSpan(trace.SpanContext(1, 2, is_remote=True, trace_flags=trace.TraceFlags(1)))


async def test_without_an_sdk_only_a_current_context_adds_a_header(
    broker: Broker, client: kelda.Client
) -> None:
    async with client.producer("t") as producer:
        await producer.send(b"outside", partition=0)
        with trace.use_span(CURRENT):
            await producer.send(b"inside", partition=0)
            await producer.send(b"own", partition=0, headers={"traceparent": b"own"})
    headers = [[header.value for header in record.headers] for record in broker.logs[0]]
    assert headers == [[], [b"00-%032x-%016x-01" % (1, 2)], [b"own"]]


async def test_a_handler_runs_below_the_span_of_its_record(
    broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The global provider can be set only once in a process.
    provider, exporter, handled = TracerProvider(), InMemorySpanExporter(), asyncio.Event()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
    monkeypatch.setattr(_tracing, "_TRACER", provider.get_tracer("kelda"))

    async def handle(_: kelda.Record) -> None:
        handled.set()

    async with client.producer("t") as producer:
        await producer.send(b"a", partition=1)
    broker.queue.extend(broker.logs[1])
    async with client.member(handle, group="g", topics="t", mode="queue"):
        await handled.wait()
    send, process = exporter.get_finished_spans()
    assert (send.name, process.name) == ("send t", "process t")
    assert process.parent is not None
    assert process.parent.span_id == send.context.span_id
    assert (send.attributes or {})["messaging.destination.partition.id"] == "1"


@pytest.mark.parametrize("has_api", [True, False])
async def test_the_records_that_a_handler_sends_continue_the_trace_of_its_input(
    has_api: bool, broker: Broker, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_tracing, "_INSTALLED", has_api)
    traced = [Header(key="traceparent", value=b"00-%032x-%016x-01" % (1, 2))]
    traced.append(Header(key="tracestate", value=b"a=b"))
    broker.queue.extend(
        [LogRecord(headers=traced), LogRecord(headers=[Header(key="traceparent", value=b"x")])]
    )
    earlier, full = kelda.Output("t", b""), kelda.Output("t", b"", headers=[("h", b"")] * 63)
    outputs: list[kelda.Output] = []

    async def handle(_: kelda.Record) -> None:
        outputs.extend(checked_outputs([earlier, full], "outputs"))
        await (await producer.send(b"", partition=1))

    async with client.producer("t") as producer, client.member(handle, group="g", topics="t", mode="queue"):
        await until(lambda: len(broker.logs[1]) == 2)
    assert [list(it.headers) for it in broker.logs[1]] == [traced, []]
    assert [len(it.record.headers) for it in outputs] == [2, 63, 0, 63]


@pytest.mark.parametrize("name", ["append", "put", "transact", "add_job"])
async def test_a_call_that_is_too_large_is_repeated_without_the_trace(
    name: str, client: kelda.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[tuple[bool, bool]] = []

    async def refuse(_transport: object, _method: object, request: Message, *_: object, **__: object) -> None:
        sent.append(("traceparent" in str(request), "tracestate" in str(request)))
        raise errors.RecordTooLargeError("scripted")

    monkeypatch.setattr(Transport, "call_once", refuse)
    own = {"tracestate": b"own"}
    record = kelda.NewRecord(b"", headers=own)
    calls: dict[str, Callable[[], Awaitable[object]]] = {
        "append": lambda: client.append("t", [record]),
        "put": lambda: client.kv("t").put("k", b"", headers=own),
        "transact": lambda: client.transact([kelda.Output("t", b"", headers=own)]),
        "add_job": lambda: client.add_job("t", record, group="g", unique_key="k"),
    }
    with pytest.raises(errors.RecordTooLargeError), trace.use_span(CURRENT):
        await calls[name]()
    with pytest.raises(errors.RecordTooLargeError):
        await calls[name]()
    assert sent == [(True, True), (False, True), (False, True)]


async def test_a_producer_drops_a_trace_that_does_not_fit(broker: Broker, client: kelda.Client) -> None:
    async with client.producer("t") as producer:
        with trace.use_span(CURRENT):
            await producer.send(bytes(970), partition=0)
    assert [len(it.headers) for it in broker.logs[0]] == [0]
