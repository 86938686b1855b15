"""A program of the release d052bfb (0.4). It never changes, and must type-check and pass with every later library."""

import asyncio
import uuid

import kelda
from kelda import errors
from kelda.v1.job_service_pb2 import ScheduleConfig
from kelda.v1.record_pb2 import LogRecord
from kelda.v1.topic_pb2 import TopicConfig
from kelda.v1.transaction_service_pb2 import TransactCondition

JOBS = f"python-release-{uuid.uuid4().hex}"
USERS, QUEUE = f"{JOBS}-users", f"{JOBS}-queue"


async def appends(client: kelda.Client) -> None:
    for is_repeat in (False, True):
        await client.admin.create_topic(JOBS, partitions=1, if_not_exists=True)
        later = kelda.NewRecord("later", delay=3600)
        appended: kelda.Appended = await client.append(JOBS, [later], partition=0, idempotency_key="once", expected_offset=0)
        [(partition, offset)] = appended.receipts
        assert (partition, offset, appended.duplicate) == (0, 0, is_repeat)


async def keys(client: kelda.Client) -> None:
    await client.admin.create_topic(USERS, partitions=1, config=TopicConfig(compact=True, key_index=True))
    users: kelda.KeyValue = client.kv(USERS)
    first = await users.put("ada", "one", if_absent=True)
    second = await users.put("ada", "two", if_revision=first, ttl_ms=3_600_000)
    try:
        await users.delete("ada", if_revision=first)
        raise AssertionError("an old revision was accepted")
    except errors.RevisionMismatchError as error:
        assert error.revision == second
    entry = await users.get("ada")
    assert entry and (entry.text(), entry.revision, entry.expired) == ("two", second, False)
    assert [it.revision async for it in users.list("a")] == [second]
    assert [it.revision async for it in users.revisions("ada", after=first)] == [second]
    await users.delete("ada", if_present=True)
    assert await users.get("ada") is None


async def transaction(client: kelda.Client) -> None:
    absent = TransactCondition(topic=USERS, key=b"bob", if_absent=True)
    for is_repeat in (False, True):
        done = await client.transact([kelda.Output(USERS, "new", key="bob")], conditions=[absent], idempotency_key=USERS)
        assert (done.receipts[0].offset, done.duplicate) == (3, is_repeat)


async def jobs(client: kelda.Client) -> None:
    async def copy(record: kelda.Record) -> list[kelda.Output]:
        return [kelda.Output(USERS, record.value, key="copy")]

    await client.admin.create_group(QUEUE, JOBS, mode="queue", attempts_max=50, if_not_exists=True)
    for is_new in (True, False):
        assert (await client.add_job(JOBS, "now", group=QUEUE, unique_key="mail")).added == is_new
    watch = client.kv(USERS).watch(prefix="c")
    assert isinstance(await anext(watch), kelda.Current)
    async with client.member(kelda.Transform(copy), group=QUEUE, topics=JOBS, mode="queue", follow_declared_filter=True):
        event = await anext(watch)
        assert isinstance(event, kelda.Entry) and event.text() == "now"
    schedules = client.admin.schedules
    assert (await schedules.put(JOBS, "daily", ScheduleConfig(cron="0 0 * * *", record=LogRecord()))).created
    await schedules.pause(JOBS, "daily")
    assert [it.paused for it in await schedules.list(JOBS)] == [True]
    await schedules.delete(JOBS, "daily")


async def local_table(client: kelda.Client) -> None:
    async with client.table(USERS) as table:
        await table.sync()
        record = table.get("bob")
        assert record and (record.text(), len(table), table.is_current) == ("new", 2, True)
    async with client.reader(USERS, skip_damaged=True) as reader:
        assert [it.offset async for it in reader][-2:] == [3, 4]
    await client.admin.compact_topic(USERS)
    assert len(await client.admin.describe_table(USERS)) == 1


async def main() -> None:
    async with kelda.Client.from_env() as client:
        for part in (appends, keys, transaction, jobs, local_table):
            await part(client)


asyncio.run(asyncio.wait_for(main(), 120))
with kelda.sync.Client.from_env() as blocking:
    assert [it.text() for it in blocking.kv(USERS).list("b")] == ["new"]
    assert not blocking.admin.schedules.list(JOBS)
    blocking.admin.delete_topic(JOBS)
    blocking.admin.delete_topic(USERS)
print("the program of d052bfb has passed")
