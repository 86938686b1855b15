"""Long handlers: their signal to stop, their leases, and the records that wait behind them."""

import asyncio

from case import Case
from checks import PATIENCE_MS, all_of, require, same, until
from member import Member, hold, lanes
from records import numbered
from traffic import CREDIT, sent

from .producing import WATCH_SECONDS
from .registry import scenario


@scenario()
async def revoke_signal(case: Case) -> None:
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(2, replicas=1)
    await all_of(*(cluster.produce(topic, ["first"], partition=partition) for partition in (0, 1)))
    first = Member(driver, topic, "log", hold, concurrency=2)
    await first.until_jobs(2)
    await first.until("the callback has both partitions", lambda: sorted(first.callbacks["assigned"]) == [0, 1])
    epochs = {it["position"]["partition"]: it["epoch"] for it in (await cluster.group(first.group))["partitions"]}
    same("epochs of the handlers", {job.record["partition"]: job.epoch for job in first.jobs}, epochs)

    second = Member(driver, topic, "log")
    await first.until("a handler is told to stop", lambda: any(job.stopped for job in first.jobs))
    kept, moved = sorted(first.jobs, key=lambda job: job.stopped)
    # A handler that obeys its signal fails. That must neither commit the record nor end the member.
    moved.finish("fail")
    await second.until_jobs(1)
    same("the record of the new owner", second.jobs[0].record, moved.record)
    require(second.jobs[0].epoch > moved.epoch, "the epoch of the new owner is not higher")
    await first.until(
        "both members have called back", lambda: first.callbacks["revoked"] and second.callbacks["assigned"]
    )
    same("revoked partitions", first.callbacks["revoked"], [moved.record["partition"]])
    same("assigned partitions", second.callbacks["assigned"], [moved.record["partition"]])
    require(not kept.stopped, "the handler of a partition that stays was told to stop")
    first.release()
    await all_of(first.close(), second.close())


@scenario(waits=True)
async def lost_session(case: Case) -> None:
    """A member joins again and gets the record that its handler still has."""
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(replicas=1)
    await cluster.produce(topic, ["long"])

    async def play(mode: str) -> None:
        member = Member(driver, topic, mode, hold, concurrency=2)
        await member.until_jobs(1)
        await cluster.run("group", "reset", member.group, "--to=earliest", "--force")
        await member.until(f"the handler in mode {mode} is told to stop", lambda: member.jobs[0].stopped)
        await asyncio.sleep(WATCH_SECONDS)
        member.release()
        await member.until_jobs(2)
        lanes([member], "offset")
        await member.close()

    await all_of(play("log"), play("queue"))


@scenario(waits=True)
async def extension_limit(case: Case) -> None:
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(replicas=1)
    await cluster.produce(topic, numbered(0, 6))

    patient = Member(driver, topic, "queue", hold, group=f"{topic}-patient", prefetch_records=3, lease_ms=PATIENCE_MS)
    await patient.until_jobs(1)
    await cluster.until_group(
        patient.group, "three records wait", lambda it: it["partitions"][0]["leased_records"] == 4
    )

    options = {"prefetch_records": 3, "lease_ms": 8000, "extension_limit_ms": 2000, "retry_delay_ms": 0}
    hung = Member(driver, topic, "queue", hold, **options)
    await hung.until("the handler is told to stop", lambda: hung.jobs and hung.jobs[0].stopped)
    heir = Member(driver, topic, "queue")
    await heir.until("another member has all records", lambda: set(heir.values) == set(numbered(0, 6)))
    same("records that have lost an attempt", [job.value for job in heir.jobs if job.attempt > 1], hung.values)
    require(not patient.jobs[0].stopped, "a handler within the default limit was told to stop")
    for member in (patient, hung, heir):
        member.release()
        await member.close()


@scenario()
async def stop_costs_no_attempt(case: Case) -> None:
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(replicas=1)
    await cluster.produce(topic, ["interrupted"])
    member = Member(driver, topic, "queue", hold, lease_ms=PATIENCE_MS)
    await member.until_jobs(1)
    closing = driver.ask("close", name=member.name)
    await member.until("the handler is told to stop", lambda: member.jobs[0].stopped)
    member.jobs[0].finish("fail")
    await closing.ok()
    heir = Member(driver, topic, "queue")
    await heir.until_jobs(1)
    same("attempt and cause after a stop", (heir.jobs[0].attempt, heir.jobs[0].last_cause), (1, "released"))
    await heir.close()


@scenario(alone=True)
async def adaptive_prefetch(case: Case) -> None:
    (driver, proxy), cluster, topic = await case.observed_driver(), case.cluster, await case.topic(replicas=1)
    await cluster.produce(topic, ["fast"] * 10)
    member = Member(driver, topic, "queue", hold, lease_ms=4 * PATIENCE_MS)
    await member.until_jobs(1)
    same(
        "leases before any handler has ended", (await cluster.group(member.group))["partitions"][0]["leased_records"], 1
    )
    member.release()

    # Handlers are not always fast on a busy machine, so they get work until they have been.
    async def prefetches() -> bool:
        count = len(member.jobs) + 10
        await cluster.produce(topic, ["fast"] * 10)
        await member.until_jobs(count)
        return bool(sum(it.get(1, 0) for it in sent(proxy, member.group, CREDIT)) > len(member.jobs) + 2)

    await until("a member with fast handlers asks for records ahead", prefetches)
    member.decide = lambda job: "ack" if job.value == "fast" else None
    await cluster.produce(topic, numbered(0, 10))
    await member.until("a handler turns slow", lambda: member.running)
    heir, waiting = Member(driver, topic, "queue"), set(numbered(0, 10)) - set(member.values)
    await heir.until("another member has the records that waited", lambda: waiting <= set(heir.values))
    same("their attempts", {job.attempt for job in heir.jobs}, {1})
    member.release()
    await all_of(member.close(), heir.close())
