"""Members of consumer groups."""

import asyncio
import signal

import machine
from checks import PATIENCE_MS, all_of, require, same
from cluster import lag
from member import Member, hold, lanes
from records import numbered
from wire import b64

from .producing import WATCH_SECONDS
from .registry import scenario


@scenario()
async def group_rebalance(case):
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(2)

    async def produce(start):
        await all_of(*(cluster.produce(topic, numbered(start, start + 5), partition=partition) for partition in (0, 1)))

    await produce(0)
    first = Member(driver, topic, "log", hold, concurrency=2)
    await first.until_jobs(2)
    second = Member(driver, topic, "log", concurrency=2)

    def revoking(group):
        return second.jobs or any(it["revoking"] for it in group["partitions"])

    await cluster.until_group(first.group, "a partition is being revoked", revoking)
    await asyncio.sleep(WATCH_SECONDS)
    same("jobs of the second member while the handlers of the first run", second.values, [])
    partitions = (await cluster.group(first.group))["partitions"]
    same("commits while the first handlers run", [it["position"]["offset"] for it in partitions], [0, 0])
    first.release()
    await cluster.until_group(
        first.group, "each member has a partition", lambda it: [m["partition_count"] for m in it["members"]] == [1, 1]
    )
    await produce(5)
    await second.until("both members have worked", lambda: second.jobs and len(first.jobs + second.jobs) >= 20)
    same("members", (await driver.call("describe_group", group=first.group))["members"], 2)
    await first.close()
    await produce(10)
    await second.until("the second member has taken over", lambda: len(first.jobs + second.jobs) >= 30)
    await cluster.until_group(first.group, "all is committed", lambda it: lag(it) == 0 and len(it["members"]) == 1)
    for partition, jobs in lanes([first, second], "partition").items():
        same(f"jobs of partition {partition}", [job.value for job in jobs], numbered(0, 15))

    second.decide = lambda job: "fail" if job.value == "bad" else "ack"
    await cluster.produce(topic, ["good", "bad", "never"])
    require(await second.request.error(), "a handler's error did not end the member of a log with an error")
    same("the last jobs", second.values[-2:], ["good", "bad"])
    await cluster.until_group(
        first.group, "the member has left after its commit of the good record", lambda it: lag(it) == 2 and not it["members"]
    )
    same("describe_group", await driver.call("describe_group", group=first.group), {"members": 0, "lag": 2})


@scenario(slow=True)
async def frozen_member(case):
    """A process wakes up after its records have gone to another. It must not start on those that it had fetched ahead."""
    cluster, topic, modes = case.cluster, await case.topic(), ("log", "queue")
    awake, frozen = await case.common_driver(), await case.driver(cluster.addresses)
    await cluster.produce(topic, numbered(0, 10))
    sleepers = [Member(frozen, topic, mode, hold, concurrency=1, session_timeout_ms=6000) for mode in modes]
    await all_of(*(sleeper.until_jobs(1) for sleeper in sleepers))
    machine.send_signal(frozen.process, signal.SIGSTOP)

    async def take_over(sleeper, mode):
        heir = Member(awake, topic, mode)
        await heir.until(f"another member in mode {mode} has all records", lambda: set(heir.values) == set(numbered(0, 10)))
        await heir.close()
        await cluster.until_group(heir.group, "the frozen member is removed", lambda it: lag(it) == 0 and not it["members"])
        attempt = next(job.attempt for job in heir.jobs if job.value == sleeper.values[0])
        require(mode == "log" or attempt > 1, "the record of the frozen member came again as attempt 1")

    await all_of(*map(take_over, sleepers, modes))
    for sleeper in sleepers:
        sleeper.release()
    machine.send_signal(frozen.process, signal.SIGCONT)
    await cluster.produce(topic, ["new"])
    for sleeper, mode in zip(sleepers, modes):
        await sleeper.until(f"the member in mode {mode} has joined again", lambda sleeper=sleeper: "new" in sleeper.values)
        same(f"jobs in mode {mode} after the member woke up", set(sleeper.values[1:]), {"new"})
        await sleeper.close()


@scenario(slow=True)
async def lease_extension(case):
    """Handlers run for more than two leases, and further records wait."""
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic()
    await cluster.produce(topic, numbered(0, 6))
    member = Member(driver, topic, "queue", hold, concurrency=2, lease_ms=8000, retry_delay_ms=0)
    await member.until_jobs(2)
    await asyncio.sleep(17)
    same("handlers with a concurrency of 2", len(member.jobs), 2)
    member.release()
    group = await cluster.until_group(member.group, "all records are acked", lambda it: it["counts"]["acked"] == 6)
    await member.close()
    same("the lease of the consumer group", group["group"]["config"]["lease_ms"], 8000)
    same("jobs and attempts", sorted((job.value, job.attempt) for job in member.jobs), [(text, 1) for text in numbered(0, 6)])
    same("redeliveries", group["counts"]["redeliveries"], 0)


@scenario()
async def poison_record(case):
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic()
    await cluster.produce(topic, ["good", "poison", "hopeless", "shaky", "last"])

    def decide(job):
        return {"poison": "fail", "hopeless": "reject", "shaky": "fail" if job.attempt == 1 else "ack"}.get(job.value, "ack")

    member = Member(driver, topic, "queue", decide, attempts_max=3, retry_delay_ms=50, lease_ms=PATIENCE_MS)
    await member.until_jobs(8)
    await cluster.until_group(
        member.group,
        "three records are acked and two dead",
        lambda it: (it["counts"]["acked"], it["counts"]["dead_letters"]) == (3, 2),
    )
    await member.close()
    expected = {"good": [1], "poison": [1, 2, 3], "hopeless": [1], "shaky": [1, 2], "last": [1]}
    same("attempts", {text: [job.attempt for job in member.jobs if job.value == text] for text in member.values}, expected)
    letters = sorted(
        (it["source_offset"], it["reason"], it["attempts"]) for it in await cluster.json("dlq", "list", member.group)
    )
    same("dead letters", letters, [(1, "nacked", 3), (2, "rejected", 1)])


@scenario()
async def ordered_keys(case):
    """One key is stuck in a handler and one record fails once. The other keys pass, and each keeps its order."""
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(2)
    keys, count = "abcde", 4
    await cluster.produce(topic, [f"{key}\t{key}{number}" for number in range(count) for key in keys], partition=None)

    def decide(job):
        return None if job.value == "a0" else "fail" if (job.value, job.attempt) == ("b1", 1) else "ack"

    members = [
        Member(driver, topic, "queue_by_key", decide, concurrency=3, retry_delay_ms=200, lease_ms=PATIENCE_MS) for _ in range(2)
    ]
    for acked in ((len(keys) - 1) * count, len(keys) * count):
        await members[0].until(
            f"{acked} records are done",
            lambda acked=acked: sum(job.outcome == "ack" for it in members for job in it.jobs) >= acked,
        )
        for member in members:
            member.release()
    await cluster.until_group(members[0].group, "all records are acked", lambda it: it["counts"]["acked"] == len(keys) * count)
    await all_of(*(member.close() for member in members))
    jobs = lanes(members, "key")
    for key in keys:
        expected = [f"{key}{number}" for number in range(count)] + (["b1"] if key == "b" else [])
        same(f"jobs of key {key}", [job.value for job in jobs[b64(key)]], sorted(expected))
