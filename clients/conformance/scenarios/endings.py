"""A close, the end of a program and an outage lose nothing in silence."""

import asyncio
import re
from typing import Any

from case import Case
from checks import PATIENCE_MS, all_of, is_error, require, same, until
from driver import Driver
from member import Member
from records import numbered, record, values

from .registry import scenario

# A count that is easy to find in a log.
TEXTS = numbered(0, 137)
RECORDS = [record(text) for text in TEXTS]
# Longer than the default timeout of a client.
OUTAGE_SECONDS = 65


def reports_count(driver: Driver) -> bool:
    log = "\n".join(driver.logged())
    # The batches of the records may time out one after the other, and a library may log each failure when it happens.
    failures = re.findall(r"may not be stored .*?\brecords=(\d+)|(\d+) records (?:for \S+ )?have failed", log)
    in_parts = sum(int(go or other) for go, other in failures)
    return in_parts == len(TEXTS) or bool(re.search(rf"(^|[ =]){len(TEXTS)}\b", log, re.MULTILINE))


async def impatient_producer(driver: Driver, topic: str) -> str:
    name: str = driver.name("producer")

    # With so short a timeout, a busy machine can make an attempt fail.
    async def opened() -> bool:
        return not await driver.error("producer", name=name, topic=topic, delivery_timeout_ms=4000)

    await until("the producer opens", opened)
    return name


@scenario()
async def close_client(case: Case) -> None:
    cluster, topic = case.cluster, await case.topic(replicas=1)
    driver = await case.driver(cluster.addresses)
    member = Member(driver, topic, "queue", session_timeout_ms=4 * PATIENCE_MS)
    await cluster.produce(topic, ["first"])
    await member.until_jobs(1)
    producer = await driver.open("producer", topic, linger_ms=2 * PATIENCE_MS, delivery_timeout_ms=4 * PATIENCE_MS)
    await driver.call("send_and_forget", name=producer, records=RECORDS)
    await driver.call("close_client")
    await member.request.answer()
    await driver.close()
    same("the log after the close", values(await cluster.consume(topic)), ["first", *TEXTS])
    await cluster.until_group(member.group, "the member has left", lambda it: not it["members"])


@scenario(waits=True)
async def unseen_loss(case: Case) -> None:
    topic, proxy = await case.topic(replicas=1), await case.proxy()
    driver = await case.driver(proxy.addresses)
    closed, left_open, witness = [await impatient_producer(driver, topic) for _ in range(3)]
    proxy.block()
    for producer in (closed, left_open):
        await driver.call("send_and_forget", name=producer, records=RECORDS)
    # This record fails last, so the closes must remember failures that came before them.
    (result,) = (await (await driver.send(witness, RECORDS[:1])).ok())["results"]
    require(result.get("error"), "a record was stored without a connection")
    await driver.ask("close", name=witness).answer()
    require(await driver.error("close", name=closed), "the close of a producer hid lost records")
    require(await driver.error("close_client"), "the close of a client hid lost records")


@scenario(waits=True)
async def end_of_program(case: Case) -> None:
    cluster, topic, proxy = case.cluster, await case.topic(replicas=1), await case.proxy()

    async def send_and_end(driver: Driver, producer: str) -> Any:
        await driver.call("send_and_forget", name=producer, records=RECORDS)
        await driver.call("exit")
        return await driver.exit_code()

    driver = await case.driver(cluster.addresses)
    code = await send_and_end(driver, await driver.open("producer", topic, linger_ms=3000))
    # A drop cannot wait.
    if not (case.language == "rust" and reports_count(driver)):
        same("the log after the program", values(await cluster.consume(topic)), TEXTS)
        same("exit code of a program that has lost nothing", code, 0)

    driver = await case.driver(proxy.addresses)
    producer = await impatient_producer(driver, topic)
    proxy.block()
    code = await send_and_end(driver, producer)
    require(reports_count(driver), f"stderr does not say that {len(TEXTS)} records are lost")
    if case.language in ("python", "node"):
        require(code != 0, "a program that has lost records ended with 0")


@scenario(slow=True, waits=True)
async def long_outage(case: Case) -> None:
    cluster, topic, proxy = case.cluster, await case.topic(replicas=1), await case.proxy()
    driver = await case.driver(proxy.addresses, timeout_ms=None)
    await cluster.produce(topic, ["before"])
    members = [Member(driver, topic, mode, session_timeout_ms=None) for mode in ("log", "queue")]
    await all_of(*(member.until_jobs(1) for member in members))
    inbox, outbox = await all_of(case.topic(replicas=1, suffix="-in"), case.topic(replicas=1, suffix="-out"))
    producer = await driver.open("producer", outbox, delivery_timeout_ms=4 * PATIENCE_MS)
    reading = driver.ask("read", name=await driver.open("reader", inbox, follow=True), count=1)
    # This timeout equals the default, and holds because it is set.
    limited = await case.driver(proxy.addresses, timeout_ms=60_000)
    giving_up = limited.ask("read", name=await limited.open("reader", inbox, follow=True), count=1)
    proxy.block()
    sending = await driver.send(producer, [record("after")])
    await all_of(*(cluster.produce(it, ["after"]) for it in (topic, inbox)), asyncio.sleep(OUTAGE_SECONDS))
    for name in (inbox, outbox, *(member.group for member in members)):
        lines = len(driver.logged(name))
        require(0 < lines <= 20, f"{lines} lines on stderr name {name} during the outage, expected 1 to 20")
    is_error("a reader with a timeout", (await giving_up.ok()).get("error"), code=("UNAVAILABLE", "DEADLINE_EXCEEDED"))
    proxy.restore()
    await sending.acks()
    same("records of the reader after the outage", values((await reading.ok())["records"]), ["after"])
    for member in members:
        await member.until("it works after the outage", lambda member=member: "after" in member.values)
        await member.close()


@scenario()
async def stop_while_reconnecting(case: Case) -> None:
    cluster, topic, proxy = case.cluster, await case.topic(replicas=1), await case.proxy()
    driver = await case.driver(proxy.addresses)
    await cluster.produce(topic, ["first"])

    # A member tries only briefly, so a busy machine can make an attempt fail.
    async def leaves() -> bool:
        member = Member(driver, topic, "log", group=driver.name(topic), session_timeout_ms=4 * PATIENCE_MS)
        await member.until_jobs(1)
        # Otherwise the member would reconnect for the sake of its commit.
        await cluster.until_group(member.group, "a commit", lambda it: it["partitions"][0]["position"]["offset"])
        proxy.turned_away.clear()
        proxy.block()
        await until("the member tries to reconnect", lambda: proxy.turned_away)
        closing = driver.ask("close", name=member.name)
        # Lets the close begin without a connection.
        await asyncio.sleep(0.2)
        proxy.restore()
        await closing.answer()
        return not (await cluster.group(member.group))["members"]

    await until("a member that is closed while it reconnects leaves its consumer group", leaves)


@scenario()
async def default_log(case: Case) -> None:
    """Each event has its own consumer group, whose name finds it in the log."""
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(replicas=1)
    await cluster.produce(topic, ["first"])
    failing = Member(driver, topic, "queue", lambda _: "fail", attempts_max=1)
    ending = Member(driver, topic, "log", lambda _: "fail", unwatched=True)

    await failing.until("stderr names the consumer group of a failed handler", lambda: driver.logged(failing.group))
    await failing.close()

    await until("stderr names the group of an ended member", lambda: ending.jobs and driver.logged(ending.group))
    await cluster.until_group(ending.group, "the member has ended", lambda it: not it["members"])
    require(await driver.error("close", name=ending.name), "the close of a member hid the error that had ended it")

    # The queue would read ahead, and a node without a replica serves cached records for a second after a trim.
    topic = await case.topic(replicas=1, suffix="-trimmed")
    await cluster.produce(topic, ["first"])
    overtaken = Member(driver, topic, "log")
    await overtaken.until_jobs(1)
    await overtaken.close()
    await cluster.produce(topic, ["lost", "kept"])
    await cluster.run("topic", "trim", topic, "--before=2")
    before = driver.logged(overtaken.group)
    overtaken = Member(driver, topic, "log", group=overtaken.group)
    await overtaken.until("stderr names the consumer group of a gap", lambda: driver.logged(overtaken.group) != before)
    await overtaken.close()
