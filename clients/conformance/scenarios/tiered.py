"""Topics whose older records are in a store."""

from typing import Any

from case import Case
from checks import all_of, same, until
from cluster import lag
from member import Member
from records import record

from .compacted import append, facts
from .registry import scenario

BATCHES, COLD = ("abc", "de", "fgh"), 8


async def in_two_tiers(case: Case) -> Any:
    """The name of a topic for all languages, and its records as they were while they were local."""
    cluster = case.cluster

    async def is_cold() -> bool:
        tier = (await cluster.describe("history"))["partitions"][0].get("tier")
        return bool(tier and tier["local_start_offset"] == COLD)

    async def make() -> Any:
        topic = await cluster.create_topic("history")
        for keys in BATCHES:
            await append(cluster, topic, *(record(keys, it) for it in keys))
        cold = facts(await cluster.consume(topic))
        await cluster.run("topic", "alter", topic, "--tiered", "--local-retention=1s")
        await until("the records are only in the store", is_cold)
        await cluster.run("topic", "alter", topic, "--local-retention=1h")
        await append(cluster, topic, record("local", "a"), record("local", "b"))
        return topic, cold + facts(await cluster.consume(topic))[COLD:]

    return await case.run.once("history", make)


@scenario()
async def tiered_topic(case: Case) -> None:
    """The drivers of all releases play this, so it needs no new op."""
    driver, (topic, stored) = await case.common_driver(), await in_two_tiers(case)
    same("the number of records", len(stored), COLD + 2)
    for start in (None, 1, COLD - 1, COLD):
        same(f"the records from {start}", facts(await driver.records(topic, offset=start)), stored[start:])
    time = stored[3][3]
    since = [it for it in stored if it[3] >= time]
    same("the records from a time", facts(await driver.records(topic, timestamp_ms=time)), since)

    async def consume(mode: str) -> None:
        member = Member(driver, topic, mode, group=f"{case.name}-{mode}")
        await member.until_jobs(len(stored))
        await case.cluster.until_group(member.group, "the consumer group has no lag", lambda it: lag(it) == 0)
        await member.close()
        same(f"the records in mode {mode}", sorted(facts([job.record for job in member.jobs])), stored)

    await all_of(*map(consume, ("log", "queue", "queue_by_key")))
