"""The driver for clients/conformance. Each public method of `Driver` is one op."""

import asyncio
import itertools
import json
import sys
from base64 import b64decode, b64encode
from datetime import datetime, timedelta, timezone
from typing import Any

from google.rpc.status_pb2 import Status
from opentelemetry import context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

import kelda
from kelda.v1.quota_pb2 import QUOTA_SCOPE_TOPIC, QuotaKey
from kelda.v1.record_pb2 import Header, LogRecord, RecordBatch, RecordSet

Json = dict[str, Any]


def write(line: Json) -> None:
    sys.stdout.write(json.dumps(line) + "\n")
    sys.stdout.flush()


def decode(text: str | None) -> bytes | None:
    return None if text is None else b64decode(text)


def encode(data: bytes | None) -> str | None:
    return None if data is None else b64encode(data).decode()


def options(request: Json, *names: str) -> Json:
    """Returns the given fields as arguments: `linger_ms` becomes `linger`, in seconds."""
    given = {name: request[name] for name in names if request.get(name) is not None}
    return {name.removesuffix("_ms"): it / 1000 if name.endswith("_ms") else it for name, it in given.items()}


def headers_of(record: Json) -> list[tuple[str, bytes]]:
    return [(header["key"], decode(header.get("value")) or b"") for header in record.get("headers") or ()]


def show_record(record: kelda.Record) -> Json:
    return {
        "key": encode(record.key),
        "value": encode(record.value),
        "headers": [{"key": key, "value": encode(value)} for key, value in record.headers],
        "timestamp_ms": record.timestamp_ms,
        "partition": record.partition,
        "offset": record.offset,
    }


def show_wire(record: LogRecord) -> Json:
    return {
        "key": encode(record.key) if record.HasField("key") else None,
        "value": encode(record.value) if record.HasField("value") else None,
        "headers": [{"key": header.key, "value": encode(header.value)} for header in record.headers],
        "timestamp_ms": record.timestamp_ms if record.HasField("timestamp_ms") else None,
    }


def show_error(error: Exception) -> Json:
    if not isinstance(error, kelda.KeldaError):
        return {"code": "UNKNOWN", "retryable": False, "message": repr(error)}
    return {
        "code": error.code.name,
        "reason": error.reason,
        "metadata": dict(error.metadata),
        "retry_after_ms": None if error.retry_after is None else round(error.retry_after * 1000),
        "retryable": error.retryable,
        "message": str(error),
    }


def quota_key(request: Json) -> QuotaKey:
    kind = "QUOTA_KIND_" + request["kind"].upper().replace("-", "_")
    return QuotaKey(scope=QUOTA_SCOPE_TOPIC, name=request["topic"], kind=kind)


class Driver:
    def __init__(self) -> None:
        self._client = kelda.Client()
        self._producers: dict[str, kelda.Producer] = {}
        self._readers: dict[str, tuple[kelda.Reader, list[kelda.Gap]]] = {}
        self._members: dict[str, asyncio.Future[kelda.Member]] = {}
        self._jobs: dict[int, asyncio.Future[str]] = {}
        self._job_numbers = itertools.count(1)

    async def partition(self, request: Json) -> Json:
        return {"partition": kelda.batch.partition_for(b64decode(request["key"]), request["partitions"])}

    async def pack(self, request: Json) -> Json:
        records = [
            LogRecord(
                key=decode(record.get("key")),
                value=decode(record.get("value")),
                headers=[Header(key=key, value=value) for key, value in headers_of(record)],
                timestamp_ms=record.get("timestamp_ms"),
            )
            for record in request["records"]
        ]
        encoded = RecordSet(records=records).SerializeToString()
        batch = kelda.batch.pack(encoded, len(records), request["compression"])
        return {"batch": encode(batch.SerializeToString())}

    async def unpack(self, request: Json) -> Json:
        batch = RecordBatch.FromString(b64decode(request["batch"]))
        return {"records": [show_wire(record) for record in kelda.batch.unpack(batch)]}

    async def decode_error(self, request: Json) -> Json:
        return show_error(kelda.KeldaError.from_status(Status.FromString(b64decode(request["status"]))))

    async def parse_position(self, request: Json) -> Json:
        position = kelda.Position.parse(request["position"])
        return {
            "topic_id": position.topic_id,
            "offsets": [*position.offsets.items()],
            "position": str(position),
        }

    async def connect(self, request: Json) -> None:
        files = options(request, "ca_file", "cert_file", "key_file")
        tls = kelda.Tls(**files) if files else None
        self._client = kelda.Client(
            request["servers"], tls=tls, **options(request, "token_file", "timeout_ms")
        )

    async def create_topic(self, request: Json) -> None:
        await self._client.admin.create_topic(
            request["topic"], **options(request, "partitions", "replication_factor")
        )

    async def get_topic(self, request: Json) -> Json:
        return {"partitions": (await self._client.admin.get_topic(request["topic"])).partition_count}

    async def list_topics(self, request: Json) -> Json:
        return {
            "topics": [it.name for it in await self._client.admin.list_topics(**options(request, "prefix"))]
        }

    async def delete_topic(self, request: Json) -> None:
        await self._client.admin.delete_topic(request["topic"])

    async def describe_group(self, request: Json) -> Json:
        group = await self._client.admin.describe_group(request["group"])
        return {"members": len(group.members), "lag": sum(it.position.lag_records for it in group.partitions)}

    async def set_quota(self, request: Json) -> None:
        await self._client.admin.set_quota(quota_key(request), request["per_second"])

    async def delete_quota(self, request: Json) -> None:
        await self._client.admin.delete_quota(quota_key(request))

    async def list_nodes(self, request: Json) -> Json:
        return {"nodes": [node.name for node in await self._client.admin.list_nodes()]}

    async def producer(self, request: Json) -> None:
        given = options(request, "compression", "linger_ms", "buffer_bytes", "delivery_timeout_ms")
        self._producers[request["name"]] = await self._client.producer(request["topic"], **given)

    async def send(self, request: Json) -> Json:
        # Each request has a task, and so a context, of its own.
        context.attach(TraceContextTextMapPropagator().extract(options(request, "traceparent")))
        deliveries: list[kelda.Delivery | kelda.KeldaError] = []
        for record in request["records"]:
            try:
                delivery = await self._producers[request["name"]].send(
                    decode(record.get("value")),
                    key=decode(record.get("key")),
                    headers=headers_of(record),
                    timestamp_ms=record.get("timestamp_ms"),
                    partition=request.get("partition"),
                )
                deliveries.append(delivery)
            except kelda.KeldaError as error:
                deliveries.append(error)
        write({"id": request["id"], "event": "accepted"})
        return {"results": [await self._result(delivery) for delivery in deliveries]}

    async def flush(self, request: Json) -> None:
        await self._producers[request["name"]].flush()

    async def reader(self, request: Json) -> None:
        start: kelda.Start | kelda.Position = "latest" if request.get("latest") else "earliest"
        if request.get("offset") is not None:
            start = request["offset"]
        elif request.get("timestamp_ms") is not None:
            start = datetime.fromtimestamp(0, timezone.utc) + timedelta(milliseconds=request["timestamp_ms"])
        elif request.get("position") is not None:
            start = kelda.Position.parse(request["position"])
        gaps: list[kelda.Gap] = []
        on_gap = gaps.append if request.get("skip_gaps") else None
        reader = self._client.reader(
            request["topic"], start=start, on_gap=on_gap, **options(request, "follow")
        )
        self._readers[request["name"]] = (await reader, gaps)

    async def read(self, request: Json) -> Json:
        reader, gaps = self._readers[request["name"]]
        records: list[Json] = []
        failure = None
        try:
            while len(records) < request["count"] and (record := await anext(reader, None)):
                records.append(show_record(record))
        except kelda.KeldaError as error:
            failure = show_error(error)
        shown = [vars(gap) for gap in gaps]
        gaps.clear()
        return {"records": records, "gaps": shown, "position": str(reader.position), "error": failure}

    async def member(self, request: Json) -> None:
        async def handle(record: kelda.Record) -> None:
            job = next(self._job_numbers)
            finished = self._jobs[job] = asyncio.Future()
            event = {"event": "job", "job": job, "record": show_record(record), "attempt": record.attempt}
            write({"id": request["id"], **event})
            outcome = await finished
            if outcome != "ack":
                raise (kelda.RejectError if outcome == "reject" else RuntimeError)(outcome)

        names = (
            "group",
            "mode",
            "concurrency",
            "session_timeout_ms",
            "lease_ms",
            "attempts_max",
            "retry_delay_ms",
        )
        member = self._client.member(handle, topics=request["topic"], **options(request, *names))
        opening = self._members[request["name"]] = asyncio.ensure_future(member)
        await (await opening).wait()

    async def finish(self, request: Json) -> None:
        self._jobs.pop(request["job"]).set_result(request["outcome"])

    async def close(self, request: Json) -> None:
        name = request["name"]
        if name in self._producers:
            await self._producers[name].close(**options(request, "timeout_ms"))
        elif name in self._readers:
            await self._readers[name][0].close()
        else:
            await (await self._members[name]).close()

    async def _result(self, delivery: kelda.Delivery | kelda.KeldaError) -> Json:
        if isinstance(delivery, kelda.KeldaError):
            return {"error": show_error(delivery)}
        try:
            return (await delivery)._asdict()
        except kelda.KeldaError as error:
            return {"error": show_error(error)}


async def answer(driver: Driver, request: Json) -> None:
    try:
        write({"id": request["id"], "ok": await getattr(driver, request["op"])(request) or {}})
    except Exception as error:
        write({"id": request["id"], "error": show_error(error)})


async def main() -> None:
    lines = asyncio.StreamReader(limit=33 << 20)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    driver = Driver()
    tasks: set[asyncio.Task[None]] = set()
    async for line in lines:
        task = asyncio.create_task(answer(driver, json.loads(line)))
        tasks.add(task)
        task.add_done_callback(tasks.discard)


if __name__ == "__main__":
    asyncio.run(main())
