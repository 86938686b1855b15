"""Producers and readers live until they are closed, and say why they wait."""

import asyncio
import itertools

from caller import DENIED, ENDLESS_MS, MODES, REREAD_SECONDS, Files, first_error, foreign_secrets, send_error
from case import Case
from checks import all_of, is_error, require, same, until
from cluster import lag
from driver import Driver
from member import Member
from records import numbered, record, values

from .registry import scenario


async def warns(driver: Driver, *words: str) -> None:
    await until(f"a line on stderr has {words}", lambda: driver.logged(*words))


class Probes:
    """Sends one record after another, each with a text of its own."""

    def __init__(self, driver: Driver, producer: str) -> None:
        self.driver, self.producer, self.count = driver, producer, 0
        self.acked: list[str] = []

    async def error(self) -> object:
        self.count += 1
        error = await send_error(self.driver, self.producer, text := f"{self.count:04}")
        self.acked += [] if error else [text]
        return error

    async def is_stored(self) -> bool:
        return not await self.error()


@scenario(cluster="secure")
async def regrant(case: Case) -> None:
    cluster, topic, proxy = case.cluster, await case.topic(replicas=1), await case.proxy()
    grants = f"--produce={topic}", f"--consume={topic}"
    token, successor = await all_of(cluster.token(case.name, *grants), cluster.token(f"{case.name}-next", *grants))
    files = Files(case, token_file=token)
    # One node, since each learns of a grant at its own time.
    driver = await case.driver(proxy.addresses[:1], ENDLESS_MS, **files.options)
    probes = Probes(driver, await driver.open("producer", topic))
    reader = await driver.open("reader", topic, follow=True)
    same("the error of the first record", await probes.error(), None)

    await cluster.run("auth", "revoke", case.name, *grants)
    before = await driver.call("read", name=reader, count=1_000_000)
    is_error("the reader", before.get("error"), **DENIED)
    is_error("a send", await until("a send fails", probes.error), **DENIED)
    is_error("the next send", await probes.error(), **DENIED)
    await warns(driver, topic, "lacks a permission")

    async def is_granted() -> bool:
        return not (await driver.read_all(topic)).get("error")

    await cluster.run("auth", "grant", case.name, *grants)
    await until("the node knows of the grants", is_granted)
    same("the error of the first send after the grant", await probes.error(), None)

    # The session of the producer belongs to the first principal.
    files.write(token_file=successor)
    await asyncio.sleep(REREAD_SECONDS)
    proxy.cut()
    await until("the producer works for another principal", probes.is_stored)
    # A library may report the records that have failed at its close.
    await driver.ask("close", name=probes.producer).answer()

    stored = values(await cluster.consume(topic))
    same("records in the log", stored, sorted({*stored, *probes.acked}))
    after = await driver.read(reader, len(stored) - len(before["records"]))
    same("records of the reader", values(before["records"] + after["records"]), stored)


@scenario(cluster="secure")
async def refused_while_running(case: Case) -> None:
    cluster, topic = case.cluster, await case.topic(replicas=1)
    groups = [f"--group={topic}-{mode}" for mode in MODES]
    old, new = [await cluster.token(case.name, f"--consume={topic}", *groups) for _ in range(2)]
    files = Files(case, token_file=old)
    driver = await case.driver(cluster.addresses[:1], None, **files.options)
    reading = driver.ask("read", name=await driver.open("reader", topic, follow=True), count=3)
    members = [Member(driver, topic, mode) for mode in MODES]

    async def carry(text: str) -> None:
        await cluster.produce(topic, [text])
        for member in members:
            await member.until(f"{member.group} has {text}", lambda it=member: text in it.values)
            await cluster.until_group(member.group, f"{text} is done", lambda it: not lag(it))

    async def all_warn(cause: str) -> None:
        def reader_warns() -> bool:
            require(not reading.done, f"the reader has not waited: {reading.message}")
            return any(all(it.group not in line for it in members) for line in driver.logged(topic, cause))

        for member in members:
            await member.until(f"{member.group} warns", lambda it=member: driver.logged(it.group, cause))
        await until("the reader warns", reader_warns)

    await carry("0")
    await cluster.run("auth", "revoke", case.name, f"--consume={topic}")
    await all_warn("lacks a permission")
    is_error("a member that starts", await Member(driver, topic, "queue").request.error(), **DENIED)
    await cluster.run("auth", "grant", case.name, f"--consume={topic}")
    await carry("1")

    await cluster.revoke(old)
    await all_warn("revoked")
    files.write(token_file=new)
    await carry("2")
    same("records of the reader", values((await reading.ok())["records"]), numbered(0, 3))
    for member in members:
        await member.close()
        same(f"records of {member.group}", sorted(set(member.values)), numbered(0, 3))


@scenario()
async def replaced_topic(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.topic(partitions=3, replicas=1)
    probes = Probes(driver, await driver.open("producer", topic))
    keyed = [record(text, key=text) for text in numbered(0, 20)]
    await driver.deliver(probes.producer, keyed)
    await case.cluster.run("topic", "delete", topic)
    is_error("a send", await until("a send fails", probes.error), reason=("UNKNOWN_TOPIC", "TOPIC_REPLACED"))
    await case.topic(partitions=1, replicas=1)
    await until("the producer writes to the new topic", probes.is_stored)
    await driver.deliver(probes.producer, keyed)
    # A library may report the record that has failed at its close.
    await driver.ask("close", name=probes.producer).answer()
    same("records of the new topic", values(await case.cluster.consume(topic)), [probes.acked[-1], *values(keyed)])


@scenario(waits=True)
async def warnings(case: Case) -> None:
    cluster, proxy = case.cluster, await case.proxy()
    outbox, inbox, jobs = await all_of(*(case.topic(replicas=1, suffix=it) for it in ("-out", "-in", "-jobs")))
    driver = await case.driver(proxy.addresses[:1])
    producer, reader = await driver.open("producer", outbox), await driver.open("reader", inbox, follow=True)
    member = Member(driver, jobs, "queue")
    await cluster.produce(jobs, ["first"])
    await member.until_jobs(1)

    proxy.block()
    call, reading = driver.ask("list_nodes"), driver.ask("read", name=reader, count=1)
    sending = await driver.send(producer, [record("late")])
    await all_of(warns(driver, outbox), warns(driver, inbox), warns(driver, member.group))
    await until("a call warns", lambda: any(case.name not in line for line in driver.logged(proxy.addresses[0])))
    proxy.restore()
    await all_of(call.ok(), sending.acks(), cluster.produce(inbox, ["late"]))
    same("records after the outage", values((await reading.ok())["records"]), ["late"])

    # The records grow, so that the slow rounds of a busy machine reach the quotas too.
    sizes = itertools.count(1000, 250)

    async def producer_warns() -> bool:
        await driver.deliver(producer, [record("x" * next(sizes))])
        return bool(driver.logged(outbox, "quota"))

    async def reader_warns() -> bool:
        await all_of(cluster.produce(inbox, ["x" * next(sizes)]), driver.read(reader, 1))
        return bool(driver.logged(inbox, "quota"))

    async def member_warns() -> None:
        await cluster.produce(jobs, ["late"])
        await member.until("the member goes on after the outage", lambda: "late" in member.values)
        await cluster.run("group", "pause", member.group)
        await warns(driver, member.group, "pause")
        await member.close()

    await cluster.set_quota(f"topic/{outbox}", "bytes-in", 1500)
    await cluster.set_quota(f"topic/{inbox}", "bytes-out", 1500)
    await all_of(
        until("the producer warns of its quota", producer_warns),
        until("the reader warns of its quota", reader_warns),
        member_warns(),
    )


@scenario(cluster="secure")
async def wrong_ca(case: Case) -> None:
    foreign, proxy, driver = await foreign_secrets(case), await case.proxy(), await case.driver(None)
    files = Files(case, ca_file=(foreign / "ca.crt").read_text())
    # The name may also have an address where nothing listens.
    servers = [f"localhost:{proxy.ports[0]}", proxy.addresses[1]]

    async def start_late() -> None:
        await until("the client has tried both nodes", lambda: proxy.turned_away == {0, 1})
        proxy.restore()

    proxy.block()
    error, _ = await all_of(first_error(driver, "any", servers, ENDLESS_MS, **files.options), start_late())
    is_error("a client with a wrong CA", error, code="UNAVAILABLE", retryable=False)
    require("certificate" in error["message"], f"the error does not name its cause: {error}")
