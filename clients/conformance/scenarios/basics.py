"""Calls and records without faults."""

import random

import machine
import wire
from checks import all_of, is_error, require, same, until
from cluster import NAMES, NODES
from records import content, contents, numbered, place, record, value, values
from wire import b64, field

from .registry import scenario
from .vectors import load

RECORD_BYTES_MAX = 1 << 20


def check_acks(stored, records, results):
    """The log has exactly these records, each where its result says, and each partition has them in their order."""
    same("number of results", len(results), len(records))
    acked = [(place(result), value(it)) for it, result in zip(records, results)]
    same("the log and the acks", [(place(it), value(it)) for it in stored], sorted(acked, key=lambda it: it[0][0]))


@scenario()
async def admin(case):
    driver, cluster, topic = await case.common_driver(), case.cluster, f"{case.name}-a"
    same("nodes", sorted((await driver.call("list_nodes"))["nodes"]), NAMES)
    await driver.call("create_topic", topic=topic, partitions=2, replication_factor=1)
    description = await cluster.describe(topic)
    same("the new topic", (description["partition_count"], description["replication_factor"]), (2, 1))
    # After an attempt with an unknown outcome, a client may take the topic for its own.
    error = await until(
        "a second create_topic fails", lambda: driver.error("create_topic", topic=topic, partitions=2, replication_factor=1)
    )
    is_error(
        "a second create_topic", error, code="ALREADY_EXISTS", reason="TOPIC_EXISTS", retryable=False, metadata={"topic": topic}
    )
    same("partitions", (await driver.call("get_topic", topic=topic))["partitions"], 2)
    other = await case.topic(replicas=1, suffix="-b")

    async def listed():
        return (await driver.call("list_topics", prefix=f"{case.name}-"))["topics"] == [topic, other]

    async def quotas_are(*expected):
        quotas = [it for it in await cluster.json("quota", "list") if it["subject"] == f"topic/{topic}"]
        return [(it["kind"], it["per_second"]) for it in quotas] == list(expected)

    async def deleted():
        return [it["name"] for it in await cluster.json("topic", "list", f"--prefix={case.name}-")] == [other]

    # A change reaches the other nodes a moment after its answer.
    await until("list_topics has the two topics with the prefix", listed)
    await driver.call("set_quota", topic=topic, kind="bytes-in", per_second=5_000_000_000)
    await until("the quota is set", lambda: quotas_are(("bytes-in", 5_000_000_000)))
    await driver.call("delete_quota", topic=topic, kind="bytes-in")
    await until("the quota is deleted", quotas_are)
    await driver.call("delete_topic", topic=topic)
    await until("the topic is deleted", deleted)
    is_error("get_topic", await driver.error("get_topic", topic="missing"), code="NOT_FOUND", reason="UNKNOWN_TOPIC")
    is_error("describe_group", await driver.error("describe_group", group="missing"), reason="UNKNOWN_GROUP")


@scenario()
async def produce_and_consume(case):
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic()
    is_error(
        "a producer of no topic", await driver.error("producer", name=driver.name("p"), topic="missing"), reason="UNKNOWN_TOPIC"
    )
    is_error("a reader of no topic", (await driver.read_all("missing")).get("error"), reason="UNKNOWN_TOPIC")
    sent = []
    for compression, number in wire.COMPRESSIONS.items():
        records = load("batches")[0]["records"] + [record(compression * 1000)]
        producer = await driver.open("producer", topic, compression=compression)
        results = await driver.deliver(producer, records)
        await driver.call("close", name=producer)
        same("results", [place(it) for it in results], [(0, len(sent) + index) for index in range(len(records))])
        sent += records
        fetch = field(1, topic) + field(3, field(2, len(sent) - 1)) + field(4, 10_000) + field(7, 2)
        batch = wire.fields(wire.fields((await cluster.call("ConsumeService/Fetch", fetch))[0])[2])[3]
        same(f"compression of the stored batch in {compression}", wire.fields(batch).get(1, 1), number)
    stored, read = await cluster.consume(topic), await driver.records(topic)
    same("records in the log", *contents(stored, sent))
    same("records that were read", [(place(it), content(it)) for it in read], [(place(it), content(it)) for it in stored])
    same("offsets from 3 on", [it["offset"] for it in await driver.records(topic, offset=3)], list(range(3, len(sent))))

    follower, producer = await driver.open("reader", topic, follow=True, latest=True), await driver.open("producer", topic)
    later = max(it["timestamp_ms"] for it in stored) + 3_600_000
    await driver.deliver(producer, [record(str(step), timestamp_ms=later + step) for step in range(4)])
    same("records after latest", values((await driver.read(follower, 4))["records"]), numbered(0, 4))
    same("records from a timestamp on", values(await driver.records(topic, timestamp_ms=later + 2)), ["2", "3"])
    await all_of(driver.call("close", name=follower), driver.call("close", name=producer))


@scenario()
async def order(case):
    """Many batches are under way at once, and keys go where the broker would put them."""
    vectors = [it for it in load("partitioner") if it["partitions"] == 3]
    driver, topic = await case.common_driver(), await case.topic(3)
    producer = await driver.open("producer", topic, linger_ms=0)
    chosen = [vectors[number % len(vectors)] for number in range(1000)]
    records = [{"key": it["key"], "value": b64(str(number))} for number, it in enumerate(chosen)]
    requests = [await driver.send(producer, records[start : start + 50]) for start in range(0, len(records), 50)]
    results = [result for request in requests for result in await request.acks()]
    same("partitions of the keys", [it["partition"] for it in results], [it["partition"] for it in chosen])
    placed, keyless = [record("placed", key="any")], [record(f"keyless {number}") for number in range(50)]
    for partition in range(3):
        results += await driver.deliver(producer, placed, partition=partition)
        same("the chosen partition", results[-1]["partition"], partition)
    results += await driver.deliver(producer, keyless)
    await driver.call("close", name=producer)
    stored = await case.cluster.consume(topic)
    check_acks(stored, records + placed * 3 + keyless, results)
    read = sorted(await driver.records(topic), key=lambda it: it["partition"])
    same("records that were read", [(place(it), value(it)) for it in read], [(place(it), value(it)) for it in stored])


@scenario()
async def spread_over_nodes(case):
    """The first address is dead and the second is silent. The other three refuse their first connections."""
    topic, proxy, mute = await case.topic(), await case.proxy(), await case.proxy(case.cluster.ports[:1])
    mute.mute = {0}
    proxy.block()

    async def connect():
        driver = await case.driver([f"127.0.0.1:{machine.free_port()}", *mute.addresses, *proxy.addresses])
        await driver.call("get_topic", topic=topic)
        return driver

    async def open_later():
        await until("the client has tried each node", lambda: len(proxy.turned_away) == len(NODES))
        proxy.restore()

    driver, _ = await all_of(connect(), open_later())

    async def calls_spread():
        for _ in NODES:
            await driver.call("get_topic", topic=topic)
        return all(proxy.count(topic, node) for node in NODES)

    async def streams_spread():
        producers = [await driver.open("producer", topic) for _ in NODES]
        await all_of(*(driver.deliver(producer, [record("a streamed value")]) for producer in producers))
        await all_of(*(driver.call("close", name=producer) for producer in producers))
        return all(proxy.count("a streamed value", node) for node in NODES)

    await until("calls have reached each node", calls_spread)
    await until("produce streams have reached each node", streams_spread)
    require(mute.links, "the client never tried the silent address")


@scenario(slow=True)
async def largest_message(case):
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(replicas=1)
    noise = random.Random(1).randbytes(RECORD_BYTES_MAX)
    largest, too_large = (record(noise[: RECORD_BYTES_MAX - 11 + extra], timestamp_ms=1_700_000_000_000) for extra in (0, 1))
    same("size of the largest record", len(wire.log_record(largest)), RECORD_BYTES_MAX)
    records = [record("before"), largest, too_large, record("after")]
    producer = await driver.open("producer", topic)
    results = (await (await driver.send(producer, records)).ok())["results"]
    await driver.call("close", name=producer)
    is_error("a record of one byte more", results.pop(2).get("error"), code="INVALID_ARGUMENT", retryable=False)
    same("results of the others", [it.get("error") or it["offset"] for it in results], [0, 1, 2])
    same("records in the log", *contents(await cluster.consume(topic), records[:2] + records[3:]))

    # One batch of nearly 8 MiB, which is twice what gRPC libraries take by default.
    batch = [largest] * 7 + [record(noise[:-1000])]

    async def prepare():
        shared = await cluster.create_topic(case.party.name, 1, 1, "--batch-bytes-max=8MiB")
        require(await cluster.append(shared, field(3, wire.record_set([too_large]))), "the broker takes larger records")
        same("the broker's objection to the largest batch", await cluster.append(shared, field(3, wire.record_set(batch))), None)
        return shared

    same("records of the largest batch", *contents(await driver.records(await case.party.once("topic", prepare)), batch))
