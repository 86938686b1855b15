"""Compacted topics, and local tables."""

from typing import Any

import wire
from caller import Files
from case import Case
from checks import all_of, is_error, same, until
from cluster import Cluster, lag
from driver import Driver
from member import Member
from records import record, value, values
from wire import b64, unb64

from .keys import ODD_KEYS, events
from .registry import scenario

FORGETFUL = "--compact", "--tombstone-retention=0s"
# A letter is a key, and a capital one its deletion. Holes come first, in batches, and for a whole batch.
BATCHES = "aabac", "aa", "dae", "xXf"
KEPT, HORIZON, END = [2, 4, 7, 8, 9, 12], 12, 13


async def append(cluster: Cluster, topic: str, *records: Any) -> None:
    same("the error of an append", await cluster.append(topic, wire.field(3, wire.record_set(records))), None)


async def drop_tombstones(cluster: Cluster, topic: str) -> None:
    async def dropped() -> bool:
        await cluster.run("topic", "compact", topic)
        return all(it["value"] is not None for it in await cluster.consume(topic))

    await until("compaction has dropped the tombstones", dropped)


async def with_holes(case: Case) -> Any:
    """The name of a topic for all languages, and its kept records as they were before compaction."""

    async def make() -> Any:
        cluster = case.cluster
        topic = await cluster.create_topic("holes")
        for keys in BATCHES:
            await append(cluster, topic, *(record(None if it.isupper() else keys, it.lower()) for it in keys))
        before = facts(await cluster.consume(topic))
        await cluster.run("topic", "alter", topic, *FORGETFUL)
        await drop_tombstones(cluster, topic)
        return topic, [before[offset] for offset in KEPT]

    return await case.run.once("holes", make)


def facts(records: list[Any]) -> list[Any]:
    return [(it["offset"], it["key"], it["value"], it["timestamp_ms"]) for it in records]


@scenario()
async def compacted_topic(case: Case) -> None:
    """kafka-python 1701: readers hung before the end. The drivers of all releases play this, so it needs no new op."""
    driver, (topic, kept) = await case.common_driver(), await with_holes(case)
    for start in None, 3, 4, 5, 8, 10:
        answer = await driver.read_all(topic, offset=start)
        same(f"the error from {start}", answer.get("error"), None)
        same(f"the records from {start}", facts(answer["records"]), [it for it in kept if it[0] >= (start or 0)])
        same(f"the position from {start}", answer["position"].partition(":")[2], f"0={END}")

    async def consume(mode: str) -> None:
        member = Member(driver, topic, mode, group=f"{case.name}-{mode}")
        await member.until_jobs(len(kept))
        await case.cluster.until_group(member.group, f"{member.group} has no lag", lambda it: lag(it) == 0)
        await member.close()
        same(f"the records in mode {mode}", sorted(facts([job.record for job in member.jobs])), kept)

    await all_of(*map(consume, ("log", "queue", "queue_by_key")))


@scenario()
async def missed_deletions(case: Case) -> None:
    driver, (topic, kept) = await case.common_driver(), await with_holes(case)
    reader = await driver.open("reader", topic)
    saved = (await driver.read(reader, 1))["position"]
    await driver.call("close", name=reader)
    same("the position", saved.partition(":")[2], f"0=3~{HORIZON}")
    answer = await driver.read_all(topic, position=saved, skip_gaps=True)
    same("a reader that has missed nothing", (answer.get("gaps"), facts(answer["records"])), ([], kept[1:]))

    # These were saved before any tombstone was dropped, and before the last one was.
    for stale in saved.replace(f"~{HORIZON}", ""), saved.replace(f"~{HORIZON}", "~5"):
        answer = await driver.read_all(topic, position=stale)
        is_error(stale, answer.get("error"), code="OUT_OF_RANGE", reason="DELETIONS_MISSED", retryable=False)
        reader = await driver.open("reader", topic, position=stale, skip_gaps=True)
        answer = await driver.read(reader, 1)
        same("the gaps", answer["gaps"], [{"partition": 0, "from_offset": 3, "to_offset": 3, "deletions_missed": True}])
        same("the position after the gap", answer["position"].partition(":")[2], f"0=5~{HORIZON}")
        await driver.call("close", name=reader)

    table = await driver.open("table", topic)
    await holds(driver, table, {unb64(key): unb64(text).decode() for _, key, text, _ in kept})
    await driver.call("close", name=table)


async def holds(driver: Driver, table: str, expected: dict[bytes, str]) -> None:
    await driver.call("table_sync", name=table)
    key = max(expected)
    state = await driver.call("table_state", name=table, key=b64(key))
    same("the table", {unb64(it["key"]): value(it) for it in state["entries"]}, expected)
    same("its state", (state["current"], state["size"], value(state)), (True, len(expected), expected[key]))


async def until_state(driver: Driver, table: str, **expected: Any) -> None:
    async def met() -> bool:
        state = await driver.call("table_state", name=table)
        return all(state[name] == it for name, it in expected.items())

    await until(f"the table has {expected}", met)


@scenario(slow=True)
async def local_table(case: Case) -> None:
    cluster, proxy, direct = case.cluster, await case.proxy(), await case.common_driver()
    driver, topic = await all_of(case.driver(proxy.addresses), case.topic(replicas=1))
    await append(cluster, topic, record("keyless"), *(record("1", key) for key in (*ODD_KEYS, "a", "b", "c")))
    table, odd = await driver.open("table", topic), dict.fromkeys(ODD_KEYS, "1")
    await until_state(driver, table, current=True, size=6)
    await append(cluster, topic, record("", "a"), record(None, "b"))
    await holds(driver, table, {**odd, b"a": "", b"c": "1"})
    await cluster.run("topic", "trim", topic, "--before=5")
    await until_state(driver, table, size=2)

    async def forgotten() -> Any:
        await direct.call("compact_topic", topic=topic)
        (partition,) = (await direct.call("describe_table", topic=topic))["partitions"]
        return partition["tombstone_horizon"] == 10

    await cluster.run("topic", "alter", topic, *FORGETFUL)
    proxy.block()
    await until_state(driver, table, current=False, size=2)
    await append(cluster, topic, record(None, "c"), record("1", "d"))
    await until("compaction has dropped the tombstone", forgotten)
    proxy.restore()
    await holds(driver, table, {b"a": "", b"d": "1"})

    proxy.block()
    await append(cluster, topic, record("1", "e"), record("1", "f"))
    await cluster.run("topic", "trim", topic, "--before=12")
    proxy.restore()
    await holds(driver, table, {b"f": "1"})

    proxy.block()
    await direct.call("delete_topic", topic=topic)
    await cluster.produce(await case.topic(partitions=2, replicas=1), ["new\t1"], partition=1)
    proxy.restore()
    await holds(driver, table, {b"new": "1"})

    await direct.call("delete_topic", topic=topic)
    error = await until("the table ends", lambda: driver.error("table_state", name=table))
    is_error("the table of a deleted topic", error, reason="UNKNOWN_TOPIC")


@scenario(cluster="secure")
async def table_grants(case: Case) -> None:
    cluster, grant = case.cluster, f"--consume={case.name}"
    topic = await cluster.create_topic(case.name, 1, 1, "--key-index")
    await cluster.produce(topic, ["a\t1"])
    files = Files(case, token_file=await cluster.token(case.name, grant))
    driver = await case.driver(cluster.addresses, timeout_ms=None, **files.options)
    table = await driver.open("table", topic)
    await holds(driver, table, {b"a": "1"})
    same("the keys", values((await driver.call("kv_list", topic=topic))["entries"]), ["1"])
    is_error("a put", await driver.error("kv_put", topic=topic, **record("2", "a")), reason="PERMISSION_DENIED")

    watch = await driver.open("watch", topic)
    same("the watch", await events(driver, watch, 2), ["a=1", "current"])
    waiting = driver.ask("watch_next", name=watch)
    await cluster.run("auth", "revoke", case.name, grant)
    await until_state(driver, table, current=False)
    await cluster.produce(topic, ["b\t2"])
    await cluster.run("auth", "grant", case.name, grant)
    await until_state(driver, table, current=True, size=2)
    same("the watch after the grant is back", value((await waiting.ok())["entry"]), "2")
