"""A program of the release c5468ae (0.3). It never changes, and must type-check and pass with every later library."""

import asyncio
import os
import subprocess
import tempfile
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import kelda
from kelda import errors
from kelda.v1 import group_service_pb2 as groups
from kelda.v1.topic_pb2 import VALIDATION_MODE_COUNT, VALIDATION_MODE_ENFORCE, SchemaConfig, TopicConfig
from kelda.v1.topic_service_pb2 import DeleteRecordsRequest, PartitionOffset, PartitionTrim

SERVER, BINARY = os.environ["KELDA_SERVER"], os.environ["TEST_KELDA_BINARY"]
TOPIC = f"python-release-{uuid.uuid4().hex}"
# Any message can be the type of a topic.
MESSAGES = [PartitionOffset(offset=offset) for offset in (50, 150, 250)]


@contextmanager
def raises(kind: type[kelda.KeldaError]) -> Iterator[None]:
    try:
        yield
    except kind:
        return
    raise AssertionError(f"no {kind.__name__}")


async def typed(client: kelda.Client) -> int:
    topic = await client.admin.create_topic(
        TOPIC,
        config=TopicConfig(keep_until_settled=False),
        schema=PartitionOffset,
        schema_config=SchemaConfig(validation=VALIDATION_MODE_ENFORCE),
    )
    assert (topic.schema.version, topic.schema.message_name) == (1, "kelda.v1.PartitionOffset")
    async with client.producer(TOPIC, linger=None) as producer:
        try:
            await (await producer.send(b"\xff"))
            raise AssertionError("an invalid record was stored")
        except errors.InvalidRecordError as error:
            violation: kelda.Violation = error.violation
            assert violation.cause and kelda.Violation(violation.field, violation.rule, violation.cause) == violation
        for offset, message in enumerate(MESSAGES):
            assert (await (await producer.send(message))).offset == offset
    async with client.reader(TOPIC, filter="value.offset > 100") as reader:
        assert [record.protobuf(PartitionOffset) async for record in reader] == MESSAGES[1:]
    with raises(errors.InvalidFilterError):
        await client.reader(TOPIC, filter="value.missing > 100")
    return topic.id


async def log(client: kelda.Client) -> None:
    assigned: list[kelda.Partition] = []
    revoked: list[kelda.Partition] = []
    seen: list[kelda.Record] = []
    done = asyncio.Event()

    async def handle(records: list[kelda.Record]) -> None:
        assert not kelda.stop_signal().is_set()
        seen.extend(records)
        if len(seen) == 2:
            done.set()

    async def on_assign(partitions: list[kelda.Partition]) -> None:
        assigned.extend(partitions)

    async def on_revoke(partitions: list[kelda.Partition]) -> None:
        revoked.extend(partitions)

    async with client.member(
        kelda.BatchHandler(handle, records_max=10),
        group=f"{TOPIC}-log",
        topics=TOPIC,
        filter="value.offset > 100",
        revoke_timeout=60,
        reconnect_timeout=60,
        on_assign=on_assign,
        on_revoke=on_revoke,
    ):
        await done.wait()
    assert [(it.offset, it.epoch) for it in seen] == [(1, assigned[0].epoch), (2, assigned[0].epoch)]
    assert [(it.topic, it.partition, it.is_lost) for it in revoked] == [(TOPIC, 0, False)]
    # A trim would cost the consumer group this record.
    async with client.producer(TOPIC) as producer:
        await producer.send(MESSAGES[2])


async def queue(client: kelda.Client, topic_id: int) -> None:
    admin, group, causes, done = client.admin, f"{TOPIC}-queue", [], asyncio.Event()

    async def handle(record: kelda.Record) -> None:
        causes.append(record.last_cause)
        if record.attempt == 1:
            raise kelda.NackError("busy", delay=0.01)
        done.set()
        raise kelda.RejectError("bad")

    async with client.member(
        handle, group=group, topics=TOPIC, mode="queue", filter="value.offset == 150", extension_limit=60
    ):
        await done.wait()
        # The dead letter is written after the record is settled.
        while not (letters := [letter async for letter in admin.list_dead_letters(group)]):
            await asyncio.sleep(0.05)
    assert causes == [None, "nacked"], causes
    while (await admin.describe_record(group, TOPIC, 0, 1, topic_id=topic_id)).state != groups.RECORD_STATE_DEAD_LETTER:
        await asyncio.sleep(0.05)
    letters_id = (await admin.get_topic(f"{group}.dlq")).id
    assert (await admin.peek_dead_letter(group, letters[0].offset, topic_id=letters_id)).schema_version == 1
    assert await admin.retry_dead_letters(group, records_per_second=100, topic_id=letters_id) == 1
    trim = DeleteRecordsRequest(topic=TOPIC, partitions=[PartitionTrim(all=True)])
    assert f"{TOPIC}-log" in [loss.group for loss in await admin.preview_trim(trim)]
    with raises(errors.NotDamagedError):
        await admin.reset_groups_partition(0)


async def schemas(admin: kelda.Admin) -> None:
    with raises(errors.IncompatibleSchemaError):
        await admin.update_schema(TOPIC, PartitionTrim, validate_only=True)
    counting = await admin.update_schema(TOPIC, config=SchemaConfig(validation=VALIDATION_MODE_COUNT))
    assert counting.current.validation == VALIDATION_MODE_COUNT
    schema = await admin.get_schema(TOPIC, 1, with_text=True, with_stats=True)
    assert "PartitionOffset" in schema.text and schema.stats.refused_records > 0
    assert (await admin.update_schema(TOPIC, PartitionTrim, replace=True)).created
    assert [it.version for it in await admin.list_schema_versions(TOPIC)] == [2]
    await admin.delete_schema(TOPIC)
    with raises(errors.SchemaNotFoundError):
        await admin.get_schema(TOPIC)


def fixture() -> None:
    values: list[object] = []
    done = threading.Event()

    def handle(records: list[kelda.Record]) -> None:
        assert not kelda.sync.stop_signal().is_set()
        values.extend(record.json() if record.offset else record.text() for record in records)
        if len(values) == 2:
            done.set()

    with kelda.testing.Broker(BINARY, timeout=60) as broker, kelda.sync.Client(broker.address) as client:
        client.admin.create_topic("values")
        with client.producer("values") as producer:
            producer.send("text")
            producer.send(kelda.json_value({"total": 7}))
        with client.member(kelda.BatchHandler(handle), group="values", topics="values"):
            assert done.wait(60)
        with client.reader("values", filter="offset == 1") as reader:
            assert [record.offset for record in reader] == [1]
    assert values == ["text", {"total": 7}]


async def secure(folder: Path) -> None:
    def run(arguments: str) -> str:
        return subprocess.check_output([BINARY, *arguments.split()], cwd=folder, env={}, text=True).strip()

    run("init secrets --host localhost --no-context")
    run("secrets client-cert secrets reader --out-dir .")
    serve = [BINARY, *"serve --secrets secrets --ephemeral --port 0 --cluster-port 0 --log error".split()]
    with subprocess.Popen(serve, cwd=folder, env={}, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout
            address = node.stdout.readline().split()[1]
            admin = f"--server {address} --ca-file secrets/ca.crt --token-file secrets/operator/admin.token"
            token = run(f"{admin} auth token create writer --produce orders")
            run(f"{admin} auth grant cert:reader --consume orders")
            await callers(address, folder, token)
        finally:
            node.kill()


async def callers(address: str, folder: Path, token: str) -> None:
    tls = kelda.Tls(ca_file=folder / "secrets/ca.crt")
    async with kelda.Client(address, tls=tls, token_file=folder / "secrets/operator/admin.token") as client:
        await client.admin.create_topic("orders")
    async with kelda.Client(address, tls=tls) as client:
        with raises(errors.CredentialsMissingError):
            await client.admin.get_topic("orders")
    async with kelda.Client(address, tls=tls, token=token) as client:
        async with client.producer("orders") as producer:
            await producer.send("secret")
        with raises(errors.PermissionDeniedError):
            await client.admin.delete_topic("orders")
    mutual = kelda.Tls(ca_file=tls.ca_file, cert_file=folder / "reader.crt", key_file=folder / "reader.key")
    async with kelda.Client(address, tls=mutual) as client, client.reader("orders") as reader:
        assert [record.text() async for record in reader] == ["secret"]


async def main() -> None:
    async with kelda.Client(SERVER) as client:
        topic_id = await typed(client)
        await log(client)
        await queue(client, topic_id)
        await schemas(client.admin)
        await client.admin.delete_topic(TOPIC)
    with tempfile.TemporaryDirectory() as folder:
        await secure(Path(folder))


asyncio.run(asyncio.wait_for(main(), 120))
fixture()
print("the program of c5468ae has passed")
