"""The driver for clients/conformance. Each public method of `Driver` is one op."""

import asyncio
import inspect
import itertools
import json
import sys
from base64 import b64decode
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

from forms import (
    Json,
    decode,
    encode,
    headers_of,
    options,
    outputs_of,
    schedule_of,
    show_error,
    show_gap,
    show_record,
    show_wire,
)
from google.rpc.status_pb2 import Status
from opentelemetry import context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
from tables import Tables

import kelda
from kelda._member.work import EXTENSION_LIMIT
from kelda.v1.group_service_pb2 import UpdateGroupRequest
from kelda.v1.job_service_pb2 import ScheduleConfig
from kelda.v1.quota_pb2 import QUOTA_SCOPE_TOPIC, QuotaKey
from kelda.v1.record_pb2 import Header, LogRecord, RecordBatch, RecordSet
from kelda.v1.topic_pb2 import Topic
from kelda.v1.transaction_service_pb2 import TransactCondition

SCHEMAS: Json = {"Header": Header, "Topic": Topic}


def write(line: Json) -> None:
    sys.stdout.write(json.dumps(line) + "\n")
    sys.stdout.flush()


def quota_key(request: Json) -> QuotaKey:
    kind = "QUOTA_KIND_" + request["kind"].upper().replace("-", "_")
    return QuotaKey(scope=QUOTA_SCOPE_TOPIC, name=request["topic"], kind=kind)


class Driver(Tables):
    def __init__(self) -> None:
        super().__init__()
        self._producers: dict[str, kelda.Producer] = {}
        self._readers: dict[str, tuple[kelda.Reader, list[kelda.Gap]]] = {}
        self._members: dict[str, asyncio.Future[kelda.Member]] = {}
        self._jobs: dict[int, asyncio.Future[Json]] = {}
        self._brokers: dict[str, kelda.testing.Broker] = {}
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

    async def defaults(self, request: Json) -> Json:
        producer = inspect.signature(kelda.Client.producer).parameters
        seconds = {
            "timeout_ms": inspect.signature(kelda.Client).parameters["timeout"].default,
            "linger_ms": producer["linger"].default or 0,
            "delivery_timeout_ms": producer["delivery_timeout"].default,
            "extension_limit_ms": EXTENSION_LIMIT,
        }
        return {name: round(it * 1000) for name, it in seconds.items()} | {
            "batch_bytes": producer["batch_bytes"].default,
            "buffer_bytes": producer["buffer_bytes"].default,
            "concurrency": inspect.signature(kelda.Client.member).parameters["concurrency"].default,
        }

    async def start_broker(self, request: Json) -> Json:
        broker = await asyncio.to_thread(kelda.testing.Broker, request["binary"])
        self._brokers[request["name"]] = broker
        return {"address": broker.address}

    async def connect(self, request: Json) -> None:
        if request.get("from_env"):
            self._client = kelda.Client.from_env(**options(request, "timeout_ms"))
            return
        files = options(request, "ca_file", "cert_file", "key_file")
        tls = kelda.Tls(**files) if files else None
        self._client = kelda.Client(
            request["servers"], tls=tls, **options(request, "token_file", "timeout_ms")
        )

    async def create_topic(self, request: Json) -> Json:
        topic = await self._client.admin.create_topic(
            request["topic"],
            schema=SCHEMAS.get(request.get("schema", "")),
            **options(request, "partitions", "replication_factor", "if_not_exists"),
        )
        return {"partitions": topic.partition_count}

    async def create_group(self, request: Json) -> Json:
        given = options(request, "mode", "filter", "lease_ms", "attempts_max", "if_not_exists")
        answer = await self._client.admin.create_group(request["group"], request["topic"], **given)
        return {"created": answer.created, "declared": list(answer.group.declared)}

    async def update_group(self, request: Json) -> Json:
        update = UpdateGroupRequest(**options(request, "group", "filter", "undeclare", "validate_only"))
        return {"declared": list((await self._client.admin.update_group(update)).declared)}

    async def update_schema(self, request: Json) -> Json:
        updated = await self._client.admin.update_schema(
            request["topic"],
            SCHEMAS.get(request.get("schema", "")),
            **options(request, "force", "revert_to_version"),
        )
        return {
            "version": updated.current.version,
            "dependents": [it.group for it in updated.dependents.groups],
        }

    async def get_schema(self, request: Json) -> Json:
        return {"message": (await self._client.admin.get_schema(request["topic"])).current.message_name}

    async def list_schema_versions(self, request: Json) -> Json:
        return {"versions": len(await self._client.admin.list_schema_versions(request["topic"]))}

    async def delete_schema(self, request: Json) -> None:
        await self._client.admin.delete_schema(request["topic"], **options(request, "force"))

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
        given = options(
            request, "compression", "linger_ms", "batch_bytes", "buffer_bytes", "delivery_timeout_ms"
        )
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
                    **schedule_of(record),
                )
                deliveries.append(delivery)
            except kelda.KeldaError as error:
                deliveries.append(error)
        write({"id": request["id"], "event": "accepted"})
        return {"results": [await self._result(delivery) for delivery in deliveries]}

    async def append(self, request: Json) -> Json:
        records = [
            kelda.NewRecord(
                decode(record.get("value")),
                key=decode(record.get("key")),
                headers=headers_of(record),
                timestamp_ms=record.get("timestamp_ms"),
                **schedule_of(record),
            )
            for record in request["records"]
        ]
        given = options(request, "partition", "idempotency_key", "expected_offset")
        appended = await self._client.append(request["topic"], records, **given)
        return {"results": [it._asdict() for it in appended.receipts], "duplicate": appended.duplicate}

    async def transact(self, request: Json) -> Json:
        given = options(request, "idempotency_key")
        if (end := request.get("expected_offset")) is not None:
            given["conditions"] = [TransactCondition(topic=request["topic"], partition=0, if_end_offset=end)]
        appended = await self._client.transact(outputs_of(request), **given)
        return {"results": [it._asdict() for it in appended.receipts], "duplicate": appended.duplicate}

    async def add_job(self, request: Json) -> Json:
        topic, value = request["topic"], decode(request["records"][0]["value"])
        job = await self._client.add_job(topic, value, group=request["group"], unique_key=request["name"])
        return {"added": job.added, "offset": job.offset}

    async def schedule(self, request: Json) -> Json:
        schedules, topic, name = self._client.admin.schedules, request["topic"], request["name"]
        if request["kind"] == "put":
            await schedules.put(topic, name, ScheduleConfig(cron=request["text"], record=LogRecord()))
        else:
            await getattr(schedules, request["kind"])(topic, name)
        return {"paused": [it.paused for it in await schedules.list(topic)]}

    async def send_and_forget(self, request: Json) -> None:
        for record in request["records"]:
            await self._producers[request["name"]].send(
                decode(record.get("value")), key=decode(record.get("key")), headers=headers_of(record)
            )

    async def send_value(self, request: Json) -> None:
        text = request["text"]
        values = {"text": text, "json": kelda.json_value({"text": text}), "protobuf": Header(key=text)}
        await (await self._producers[request["name"]].send(values[request["format"]]))

    async def wrong_calls(self, request: Json) -> Json:
        producer: Any = self._producers[request["name"]]
        client: Any = self._client
        topic = request["topic"]
        mistakes: Json = {
            "a dict as value": lambda: producer.send({"value": b"order"}),
            "a fraction as partition": lambda: producer.send(b"order", partition=0.5),
            "an unknown option": lambda: client.producer(topic, linger_ms=5),
            "a plain handler": lambda: client.member(lambda _: None, group=topic, topics=topic),
        }
        calls: list[Json] = []
        for name, mistake in mistakes.items():
            calls.append({"call": name})
            try:
                await mistake()
            except Exception as error:
                calls[-1]["error"] = show_error(error)
        return {"calls": calls}

    async def flush(self, request: Json) -> None:
        await self._producers[request["name"]].flush()

    async def reader(self, request: Json) -> None:
        start: kelda.Start | kelda.Position = "latest" if request.get("latest") else "earliest"
        if request.get("offset") is not None:
            start = request["offset"]
        elif request.get("timestamp_ms") is not None:
            start = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=request["timestamp_ms"])
        elif request.get("position") is not None:
            start = kelda.Position.parse(request["position"])
        gaps: list[kelda.Gap] = []
        on_gap = gaps.append if request.get("skip_gaps") else None
        reader = self._client.reader(
            request["topic"],
            start=start,
            on_gap=on_gap,
            **options(request, "follow", "filter", "skip_damaged"),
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
        shown = [show_gap(gap) for gap in gaps]
        gaps.clear()
        return {"records": records, "gaps": shown, "position": str(reader.position), "error": failure}

    async def read_value(self, request: Json) -> Json:
        record = await anext(self._readers[request["name"]][0])
        if request["format"] == "protobuf":
            return {"text": record.protobuf(Header).key}
        return {"text": record.json()["text"] if request["format"] == "json" else record.text()}

    async def member(self, request: Json) -> None:
        def tell(event: str, partitions: list[kelda.Partition]) -> None:
            write({"id": request["id"], "event": event, "partitions": [it.partition for it in partitions]})

        given = options(request, "group", "mode", "concurrency", "instance_id", "extension_limit_ms")
        given |= options(request, "session_timeout_ms", "processing_timeout_ms", "revoke_timeout_ms")
        given |= options(
            request, "lease_ms", "attempts_max", "retry_delay_ms", "filter", "follow_declared_filter"
        )
        if request["mode"] == "log":
            given |= {"on_assign": partial(tell, "assigned"), "on_revoke": partial(tell, "revoked")}
        handle, count = partial(self._handle, request), request.get("batch_records")
        handler: Any = kelda.BatchHandler(handle, count) if count else lambda record: handle([record])
        member = self._client.member(
            kelda.Transform(handler) if request.get("transform") else handler,
            topics=request["topic"],
            prefetch=request.get("prefetch_records"),
            **given,
        )
        opening = self._members[request["name"]] = asyncio.ensure_future(member)
        await opening
        if not request.get("unwatched"):
            await member.wait()

    async def finish(self, request: Json) -> None:
        self._jobs.pop(request["job"]).set_result(request)

    async def close_client(self, request: Json) -> None:
        await self._client.close()

    async def exit(self, request: Json) -> None:
        """The driver never closes anything by itself."""

    async def close(self, request: Json) -> None:
        name = request["name"]
        if name in self._producers:
            await self._producers[name].close(**options(request, "timeout_ms"))
        elif name in self._brokers:
            await asyncio.to_thread(self._brokers[name].close)
        elif name in self._tables:
            await self._tables[name].close()
        elif name in self._watches:
            self._close_watch(name)
        elif name in self._readers:
            await self._readers[name][0].close()
        else:
            await (await self._members[name]).close()

    async def _handle(self, member: Json, records: list[kelda.Record]) -> list[kelda.Output]:
        async def watch() -> None:
            await kelda.stop_signal().wait()
            write({"id": member["id"], "event": "stop", "job": job})

        job, first = next(self._job_numbers), records[0]
        finished = self._jobs[job] = asyncio.Future()
        event: Json = {"event": "job", "job": job, "record": show_record(first), "attempt": first.attempt}
        if member.get("batch_records"):
            event["records"] = [show_record(record) for record in records]
        write({"id": member["id"], "epoch": first.epoch, "last_cause": first.last_cause, **event})
        watching = asyncio.create_task(watch())
        try:
            finish = await finished
        finally:
            watching.cancel()
        if delay := options(finish, "delay_ms"):
            raise kelda.NackError("fail", **delay)
        if (outcome := finish["outcome"]) != "ack":
            raise (kelda.RejectError if outcome == "reject" else RuntimeError)(outcome)
        return outputs_of(finish)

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
