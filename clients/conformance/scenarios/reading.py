"""Readers, and streams that break."""

import asyncio

from checks import PATIENCE_MS, all_of, is_error, require, same, until
from cluster import NAMES, lag
from member import Member, hold
from proxy import DOWN, UP
from records import numbered, record, values

from .registry import scenario

MIB = 1 << 20
BACKLOG_RECORD_BYTES = 16 << 10
BACKLOG_RECORDS = 256 * MIB // BACKLOG_RECORD_BYTES
# For a reader and a member together. The windows of HTTP/2 and the heaps of runtimes need most of it.
GROWTH_BYTES_MAX = 96 * MIB


def gap(start, end):
    return [{"partition": 0, "from_offset": start, "to_offset": end}]


@scenario()
async def offset_out_of_range(case):
    driver, topic = await case.common_driver(), await case.topic()
    await case.cluster.produce(topic, numbered(0, 10))
    await case.cluster.run("topic", "trim", topic, "--before=4")

    async def trimmed():
        return all([values(await driver.records(topic)) == numbered(4, 10) for _ in range(3)])

    await until("a reader starts at offset 4, in the middle of a trimmed batch", trimmed)
    for offset in (1000, 1):
        error = (await driver.read_all(topic, offset=offset)).get("error")
        metadata = {"offset": str(offset), "log_start_offset": "4", "end_offset": "10"}
        is_error(f"offset {offset}", error, code="OUT_OF_RANGE", reason="OFFSET_OUT_OF_RANGE", retryable=False, metadata=metadata)
    answer = await driver.read_all(topic, offset=1, skip_gaps=True)
    same(
        "a reader that skips gaps",
        (answer.get("error"), answer.get("gaps"), values(answer["records"])),
        (None, gap(1, 4), numbered(4, 10)),
    )


@scenario(slow=True)
async def retention_overtakes_reader(case):
    cluster, topic, proxy = case.cluster, await case.topic(replicas=1), await case.proxy()
    driver = await case.driver(proxy.addresses)
    await cluster.produce(topic, numbered(0, 5))
    strict, skipping = [await driver.open("reader", topic, follow=True, skip_gaps=skip) for skip in (False, True)]
    for reader in (strict, skipping):
        same("the first records", values((await driver.read(reader, 5))["records"]), numbered(0, 5))

    async def deleted():
        return (await cluster.describe(topic))["partitions"][0]["log_start_offset"] == 10

    proxy.block()
    await cluster.produce(topic, numbered(5, 10))
    await cluster.run("topic", "alter", topic, "--retention=1s")
    await until("retention has deleted the records", deleted)
    await cluster.run("topic", "alter", topic, "--retention=forever")
    await cluster.produce(topic, numbered(10, 15))
    proxy.restore()
    failed, skipped = await all_of(driver.call("read", name=strict, count=5), driver.read(skipping, 5))
    is_error("a reader that was overtaken", failed.get("error"), reason="OFFSET_OUT_OF_RANGE", retryable=False)
    same("its records", failed["records"], [])
    same("a reader that skips gaps", (skipped["gaps"], values(skipped["records"])), (gap(5, 10), numbered(10, 15)))


@scenario(slow=True)
async def reconnect_and_resume(case):
    cluster, topic, proxy = case.cluster, await case.topic(), await case.proxy()
    driver = await case.driver(proxy.addresses)
    await cluster.produce(topic, numbered(0, 10))
    reader, member = await driver.open("reader", topic, follow=True), Member(driver, topic, "queue", hold, lease_ms=PATIENCE_MS)
    read = (await driver.read(reader, 4))["records"]
    await member.until_jobs(1)
    before = await cluster.group(member.group)

    # The member's ack is lost with its stream. The topic gets records before and after the cut, and a partition.
    proxy.dropping = {UP}
    member.release()
    await until("the proxy has lost a message", lambda: proxy.lost[UP])
    # A stream starts with a whole batch, so only batches of one record show a resume that is one offset too far.
    await cluster.produce(topic, ["10"])
    proxy.block()
    await cluster.produce(topic, ["11"])
    await cluster.produce(topic, numbered(12, 15))
    await cluster.run("topic", "alter", topic, "--partitions=2")
    await cluster.produce(topic, ["added"], partition=1)
    proxy.restore()
    # A record that is lost must not make the scenario wait for it.
    for _ in range(12):
        if not {"14", "added"} <= set(values(read)):
            read += (await driver.read(reader, 1))["records"]
    expected = [*numbered(0, 15), "added"]
    same("records of the reader", values(sorted(read, key=lambda it: it["partition"])), expected)
    await member.until_jobs(16)
    after = await cluster.until_group(member.group, "all records are acked", lambda it: it["counts"]["acked"] == 16)
    same("members after the resume", *([it["member_id"] for it in group["members"]] for group in (after, before)))
    same("jobs and attempts", sorted((job.value, job.attempt) for job in member.jobs), sorted((text, 1) for text in expected))
    await member.close()

    proxy.block()
    await cluster.run("topic", "delete", topic)
    await case.topic(2)
    # The old offsets exist in the new topic, too.
    await all_of(*(cluster.produce(topic, numbered(100, 120), partition=partition) for partition in (0, 1)))
    proxy.restore()
    is_error(
        "a reader whose topic was replaced",
        (await driver.call("read", name=reader, count=1)).get("error"),
        reason="TOPIC_REPLACED",
    )


@scenario(slow=True)
async def silent_peer(case):
    """First the streams fall silent while pings pass, which only missing heartbeats and acks can show.

    Then the connections do, as behind a firewall that has forgotten them. New streams and new connections work.
    """
    topic, proxy = await case.topic(), await case.proxy(frames=True)
    driver = await case.driver(proxy.addresses[:1])
    producer = await driver.open("producer", topic)
    reader, member = await driver.open("reader", topic, follow=True), Member(driver, topic, "log")

    async def carry(start, end):
        texts = numbered(start, end)
        _, answer = await all_of(driver.deliver(producer, [record(it) for it in texts]), driver.read(reader, len(texts)))
        same("records of the reader", values(answer["records"]), texts)
        await member.until_jobs(end)

    await carry(0, 1)
    proxy.stall()
    await carry(1, 3)
    require(proxy.lost[DOWN], "the silent streams lost nothing")
    proxy.silence()
    await carry(3, 5)
    require(proxy.lost[UP], "the silent connections lost nothing")
    await case.cluster.until_group(member.group, "the member has committed", lambda it: lag(it) == 0)
    same("records in the log", values(await case.cluster.consume(topic)), numbered(0, 5))
    same("records of the member", member.values, numbered(0, 5))


async def fill_backlog(case):
    """Returns the topic, and its leader."""
    cluster, path, pieces = case.cluster, case.run.path("backlog"), 32
    topic = await cluster.create_topic(case.party.name, 1, 1)
    leader_id = (await cluster.describe(topic))["partitions"][0]["leader_id"]
    leader = next(NAMES.index(it["name"]) for it in await cluster.json("cluster", "nodes") if it["id"] == leader_id)
    path.write_bytes((b"x" * BACKLOG_RECORD_BYTES + b"\n") * (BACKLOG_RECORDS // pieces))
    for _ in range(pieces):
        await cluster.run(
            "produce", topic, f"--file={path}", "--batch-bytes=1MiB", f"--delivery-timeout={PATIENCE_MS}ms", node=leader
        )
    return topic, leader


@scenario(slow=True)
async def slow_reader(case):
    """A reader and a member take one record of a long backlog, and then nothing."""
    topic, leader = await case.party.once("topic", lambda: fill_backlog(case))
    proxy = await case.proxy()
    driver = await case.driver([proxy.addresses[leader]])
    # The first records load code and fill pools, which is no growth.
    same("records at the end of the backlog", len(await driver.records(topic, offset=BACKLOG_RECORDS - 8)), 8)
    require(proxy.passed[DOWN] > 8 * BACKLOG_RECORD_BYTES, "the backlog travels compressed")
    resident, passed = driver.resident_bytes(), proxy.passed[DOWN]
    reader, member = await driver.open("reader", topic), Member(driver, topic, "log", hold, group=case.name)
    await driver.read(reader, 1)
    await member.until_jobs(1)

    async def stalled():
        before = proxy.passed[DOWN]
        await asyncio.sleep(3)
        for what, size in (("received", proxy.passed[DOWN] - passed), ("grown by", driver.resident_bytes() - resident)):
            require(size < GROWTH_BYTES_MAX, f"the driver has {what} {size // MIB} MiB while it took two records")
        return proxy.passed[DOWN] - before < BACKLOG_RECORD_BYTES

    await until("the flow of records stops", stalled)
    rest = (await driver.read(reader, 100))["records"]
    same("records after the pause", [it["offset"] for it in rest], list(range(1, 101)))
