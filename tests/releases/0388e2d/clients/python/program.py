"""A program of the release 0388e2d. It never changes, and must type-check and pass with every later library."""

import asyncio
import logging
import os
import tempfile
import uuid
from datetime import datetime, timezone
from pathlib import Path

import grpc
from google.rpc.status_pb2 import Status

import kelda
from kelda import batch, errors
from kelda.v1 import dead_letter_pb2, group_pb2, group_service_pb2, quota_pb2, record_pb2, topic_service_pb2
from kelda.v1.position_pb2 import StartPosition
from kelda.v1.topic_pb2 import TopicConfig

SERVER = os.environ["KELDA_SERVER"]
TOPIC = f"python-release-{uuid.uuid4().hex}"
COMPRESSIONS: list[batch.Compression] = ["none", "lz4", "zstd", "gzip"]
VALUES = [name.encode() * 100 for name in COMPRESSIONS]
# The partition of the key, among three.
KEY, PARTITION = b"otto", 2


async def topics(admin: kelda.Admin) -> None:
    config = TopicConfig(retention_bytes=1 << 30)
    topic = await admin.create_topic(TOPIC, partitions=2, replication_factor=1, config=config)
    assert (topic.name, topic.partition_count, topic.config.retention_bytes) == (TOPIC, 2, 1 << 30)
    await admin.update_topic(topic_service_pb2.UpdateTopicRequest(name=TOPIC, partition_count=3))
    assert len((await admin.get_topic(TOPIC)).partitions) == 3
    assert [each.id for each in await admin.list_topics(prefix=TOPIC)] == [topic.id]
    try:
        await admin.create_topic(TOPIC)
        raise AssertionError("the topic was created twice")
    except errors.TopicExistsError as error:
        assert (error.code, error.reason) == (grpc.StatusCode.ALREADY_EXISTS, "TOPIC_EXISTS")
        assert (error.retryable, error.retry_after, error.metadata["topic"]) == (False, None, TOPIC)


async def produce(client: kelda.Client) -> None:
    for offset, compression in enumerate(COMPRESSIONS):
        producer: kelda.Producer = await client.producer(
            TOPIC, compression=compression, linger=0, batch_bytes=4096, buffer_bytes=1 << 20, delivery_timeout=60
        )
        delivery: kelda.Delivery = await producer.send(
            VALUES[offset], key=KEY, headers=[("h", b"v")], timestamp_ms=1_800_000_000_000 + offset
        )
        await producer.flush()
        assert delivery.done()
        partition, stored_at = await delivery
        assert kelda.Receipt(partition=partition, offset=stored_at) == (PARTITION, offset)
        await producer.close(timeout=60)


async def read(client: kelda.Client) -> kelda.Position:
    async with client.reader(TOPIC, start="earliest") as reader:
        records = [record async for record in reader]
        position = kelda.Position.parse(str(reader.position))
    assert [record.value for record in records] == VALUES
    last = records[-1]
    assert (last.topic, last.partition, last.offset, last.key, last.attempt) == (TOPIC, PARTITION, 3, KEY, 1)
    assert (last.headers, last.timestamp_ms) == ((("h", b"v"),), 1_800_000_000_003)
    assert position == kelda.Position(topic_id=position.topic_id, offsets={0: 0, 1: 0, 2: 4})
    starts: list[kelda.Start] = [2, datetime.fromtimestamp(1_800_000_000.0025, timezone.utc)]
    for start in starts:
        async with client.reader(TOPIC, start=start, partitions=[PARTITION]) as reader:
            assert [record.offset async for record in reader] == [2, 3]
    assert [each.offset for each in await client.admin.list_offsets(TOPIC, position="latest")] == [0, 0, 4]
    return position


async def log(client: kelda.Client) -> None:
    admin, group, seen = client.admin, f"{TOPIC}-log", []

    async def handle(record: kelda.Record) -> None:
        seen.append(record.value)
        if len(seen) == 4:
            member.stop()

    member: kelda.Member = await client.member(handle, group=group, topics=TOPIC, mode="log", start="earliest")
    await member.wait()
    await member.close(timeout=60)
    assert seen == VALUES
    assert {it.partition: it.offset for it in await admin.fetch_offsets(group, topic=TOPIC)}[PARTITION] == 4
    await admin.commit_offsets(group, [group_pb2.GroupOffset(topic=TOPIC, partition=PARTITION, offset=3)])
    request = group_service_pb2.ResetOffsetsRequest(
        group=group, topic=TOPIC, partitions=[PARTITION], position=StartPosition(offset=1)
    )
    assert [(it.from_offset, it.to_offset) for it in await admin.reset_offsets(request)] == [(3, 1)]
    assert [it.name for it in await admin.list_groups(prefix=group)] == [group]
    await admin.delete_group(group)
    assert not await admin.list_groups(group)


async def queue(client: kelda.Client, mode: kelda.Mode) -> str:
    admin, group, seen = client.admin, f"{TOPIC}-{mode}", []

    async def handle(record: kelda.Record) -> None:
        seen.append((record.offset, record.attempt))
        if len(seen) == 5:
            member.stop()
        if record.offset == 1:
            raise kelda.RejectError("unwanted")
        if (record.offset, record.attempt) == (2, 1):
            raise RuntimeError("a planned failure")

    async with client.member(
        handle,
        group=group,
        topics=[TOPIC],
        mode=mode,
        concurrency=2,
        prefetch=1,
        buffer_bytes=1 << 20,
        instance_id=None,
        session_timeout=60,
        processing_timeout=120,
        lease=60,
        attempts_max=3,
        retry_delay=0.01,
    ) as member:
        await member.wait()
    assert sorted(seen) == [(0, 1), (1, 1), (2, 1), (2, 2), (3, 1)], seen
    assert (await admin.describe_group(group)).group.config.attempts_max == 3
    rejected = dead_letter_pb2.DeadLetterFilter(reason=dead_letter_pb2.DEAD_LETTER_REASON_REJECTED)
    while not (letters := [letter async for letter in admin.list_dead_letters(group, matching=rejected)]):
        await asyncio.sleep(0.02)
    letter = await admin.peek_dead_letter(group, offset=letters[0].offset)
    assert (letter.source_offset, letter.record.value) == (1, VALUES[1]) and "unwanted" in letter.detail
    assert (await admin.update_group(group_service_pb2.UpdateGroupRequest(group=group, paused=True))).paused
    return group


async def resume_and_trim(client: kelda.Client, position: kelda.Position, group: str) -> None:
    async with client.reader(TOPIC, start=position, follow=True) as reader:
        assert await client.admin.redrive_dead_letters(group, topic="", records_per_second=100) == 1
        record = await anext(reader)
        assert (record.offset, record.value) == (4, VALUES[1])
    async with client.producer(TOPIC) as producer:
        later = int(datetime.now(timezone.utc).timestamp() + 3600) * 1000
        receipt = await (await producer.send(None, partition=0, deliver_at_ms=later, ttl_ms=7_200_000))
    await client.admin.cancel_scheduled(group, topic=TOPIC, partition=0, offset=receipt.offset)
    trim = topic_service_pb2.PartitionTrim(partition=PARTITION, before_offset=4)
    await client.admin.delete_records(topic_service_pb2.DeleteRecordsRequest(topic=TOPIC, partitions=[trim]))
    gaps: list[kelda.Gap] = []
    async with client.reader(TOPIC, start=1, partitions=[PARTITION], on_gap=gaps.append) as reader:
        assert [record.offset async for record in reader] == [4]
    assert [(gap.partition, gap.from_offset, gap.to_offset) for gap in gaps] == [(PARTITION, 1, 4)]


async def cluster(admin: kelda.Admin) -> None:
    status = await admin.get_status()
    assert status.ready and [node.id for node in await admin.list_nodes()] == [status.node.id]
    assert not (await admin.get_assignment_plan()).moves and not (await admin.rebalance()).moves
    assert (await anext(admin.watch_cluster())).state.nodes[0].id == status.node.id
    key = quota_pb2.QuotaKey(scope=quota_pb2.QUOTA_SCOPE_TOPIC, name=TOPIC, kind=quota_pb2.QUOTA_KIND_BYTES_IN)
    await admin.set_quota(key, per_second=1 << 30)
    assert [it.quota.per_second for it in await admin.list_quotas() if it.quota.key == key] == [1 << 30]
    await admin.delete_quota(key)
    failures = await asyncio.gather(
        admin.drain_node(node_id=999, undo=False),
        admin.remove_node(node_id=999, force=False),
        admin.transfer_leadership(topic=TOPIC, partition=0, node_id=999),
        return_exceptions=True,
    )
    assert all(isinstance(failure, errors.UnknownNodeError) for failure in failures), failures


async def with_asyncio() -> None:
    async with kelda.Client([SERVER], tls=None, token="secret", timeout=60) as client:
        await topics(client.admin)
        await produce(client)
        position = await read(client)
        await log(client)
        assert await client.admin.purge_dead_letters(await queue(client, "queue_by_key"), end_offset=None) == 1
        await resume_and_trim(client, position, await queue(client, "queue"))
        await cluster(client.admin)
    try:
        await client.admin.list_topics()
        raise AssertionError("a closed client has answered")
    except errors.ClosedError:
        pass


def blocking(token_file: Path) -> None:
    with kelda.sync.Client(SERVER, token_file=token_file) as client:
        admin: kelda.sync.Admin = client.admin
        producer: kelda.sync.Producer = client.producer(TOPIC)
        delivery: kelda.sync.Delivery = producer.send(b"last", partition=1)
        producer.flush()
        assert delivery.done() and delivery.result(timeout=60).offset == 0
        producer.close()
        reader: kelda.sync.Reader = client.reader(TOPIC, partitions=[0, 1])
        assert {record.partition: record.value for record in reader} == {0: None, 1: b"last"}
        assert reader.position.offsets[1] == 1
        reader.close()
        seen: list[kelda.Record] = []
        member: kelda.sync.Member = client.member(seen.append, group=f"{TOPIC}-sync", topics=TOPIC, start="latest")
        member.stop()
        member.wait()
        member.close()
        assert not seen
        admin.delete_topic(TOPIC)
        assert TOPIC not in [topic.name for topic in admin.list_topics(TOPIC)]


def without_a_broker() -> None:
    assert batch.partition_for(key=KEY, partition_count=3) == PARTITION
    records = [record_pb2.LogRecord(key=KEY, value=value) for value in VALUES]
    packed = batch.pack(record_pb2.RecordSet(records=records).SerializeToString(), count=4, compression="zstd")
    assert list(batch.unpack(packed)) == records
    error = kelda.KeldaError.from_status(Status(code=14, message="gone"))
    assert isinstance(error, errors.UnavailableError) and error.retryable
    assert issubclass(errors.TimedOutError, TimeoutError) and issubclass(errors.InvalidArgumentError, ValueError)
    assert issubclass(errors.DataLossError, errors.KeldaError) and kelda.__version__
    assert kelda.Tls(ca_file="ca.pem", cert_file="cert.pem", key_file="key.pem").ca_file == "ca.pem"


# It would log the planned failures of handlers.
logging.getLogger("kelda").setLevel(logging.CRITICAL)
without_a_broker()
asyncio.run(asyncio.wait_for(with_asyncio(), 120))
with tempfile.TemporaryDirectory() as folder:
    (file := Path(folder, "token")).write_text("secret\n")
    blocking(file)
print("the program of 0388e2d has passed")
