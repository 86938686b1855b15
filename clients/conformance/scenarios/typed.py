"""Typed topics and filters."""

from typing import Any

from case import Case
from checks import PATIENCE_MS, is_error, require, same, until
from cluster import lag
from member import Member
from proxy import DOWN
from records import numbered, place, record, values
from wire import b64, field

from .basics import check_acks
from .registry import scenario

Json = dict[str, Any]
# Values that are no kelda.v1.Header: its key is no UTF-8, or it has no such field.
BAD_KEY, FOREIGN = field(1, b"\xff"), field(9, "foreign")


@scenario()
async def schemas(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.topic(replicas=1)
    # The file of this message has imports.
    for _ in range(2):
        same("the version", (await driver.call("update_schema", topic=topic, schema="Topic"))["version"], 1)
    same("the schema", await driver.call("get_schema", topic=topic), {"message": "kelda.v1.Topic"})
    is_error(
        "another message",
        await driver.error("update_schema", topic=topic, schema="Header"),
        reason="INCOMPATIBLE_SCHEMA",
    )
    same("the versions", await driver.call("list_schema_versions", topic=topic), {"versions": 1})
    await driver.call("delete_schema", topic=topic)
    error = await until("the schema is gone", lambda: driver.error("get_schema", topic=topic))
    is_error("a deleted schema", error, reason="SCHEMA_NOT_FOUND")


def headers(name: str, pattern: str) -> list[Json]:
    """A valid record for each dot of the pattern, and an invalid one for each letter."""
    invalid = {"k": BAD_KEY, "f": FOREIGN}
    return [record(invalid.get(kind) or field(1, f"{name} {at}"), key=str(at % 5)) for at, kind in enumerate(pattern)]


def check_results(stored: list[Json], records: list[Json], results: list[Json]) -> None:
    valid = []
    for at, sent in enumerate(records):
        result = results[at]
        error = result.get("error")
        if sent["value"] not in (b64(BAD_KEY), b64(FOREIGN)):
            require(not error, f"a valid record has failed: {error}")
            valid.append((sent, result))
            continue
        is_error("an invalid record", error, code="INVALID_ARGUMENT", reason="INVALID_RECORD", retryable=False)
        found, is_key = result["error"]["violation"], sent["value"] == b64(BAD_KEY)
        same(
            f"field and rule of {found}",
            (found["field"] == "key", found["rule"] != "wire.unknown_field"),
            (is_key, is_key),
        )
        require(found["cause"] and found["cause"] in result["error"]["message"], f"the cause is missing: {error}")
    check_acks(sorted(stored, key=place), [it[0] for it in valid], [it[1] for it in valid])


@scenario()
async def invalid_records(case: Case) -> None:
    proxy, topic = await case.proxy(), case.name
    driver = await case.driver(proxy.addresses)
    await driver.call("create_topic", topic=topic, partitions=2, replication_factor=1, schema="Header")

    # A compressed batch with more invalid records than an ack names.
    records = headers("large", "kfkf." * 260)
    producer = await driver.open("producer", topic, compression="zstd", linger_ms=PATIENCE_MS // 2)
    requests = [await driver.send(producer, records, partition=0)]
    await driver.error("flush", name=producer)

    # Many batches in flight, some of them without a valid record.
    small = headers("small", "...k...." * 5 + "kf" * 15 + "." * 30)
    producer = await driver.open("producer", topic, batch_bytes=60, linger_ms=0)
    requests.append(await driver.send(producer, small))
    await requests[-1].ok()

    # The same after a lost connection, behind a batch that may be stored.
    lost = headers("unanswered", "..k.kkkk..f...")
    producer = await driver.open("producer", topic, batch_bytes=60, linger_ms=0)
    proxy.drop_answers_after("unanswered")
    requests.append(await driver.send(producer, lost, partition=1))
    await until("the proxy has lost an answer", lambda: proxy.lost[DOWN])
    proxy.cut()
    proxy.restore()
    results = [result for request in requests for result in (await request.ok())["results"]]
    check_results(await driver.records(topic), records + small + lost, results)

    producer = await driver.open("producer", topic)
    await driver.call("send_and_forget", name=producer, records=headers("unseen", ".k."))
    is_error("the close after an unseen refusal", await driver.error("close", name=producer), reason="INVALID_RECORD")


async def follow_over_a_lost_connection(case: Case, topic: str) -> None:
    """Partition 0 has the numbers below 20."""
    proxy = await case.proxy()
    driver = await case.driver(proxy.addresses)
    reader = await driver.open("reader", topic, filter="value in [3, 11, 32, 38]", follow=True)
    before = await driver.read(reader, 1)
    proxy.cut()
    await case.cluster.produce(topic, numbered(30, 40))
    after = await driver.read(reader, 3)
    same("the matches around a lost connection", values(before["records"] + after["records"]), ["3", "11", "32", "38"])


@scenario()
async def filters(case: Case) -> None:
    driver, cluster, topic = await case.common_driver(), case.cluster, await case.topic(2, replicas=1)
    await cluster.produce(topic, numbered(0, 20))
    await cluster.produce(topic, numbered(20, 25), partition=1)
    wanted, matches = "value == 3 || value == 4 || value == 11", ["3", "4", "11"]
    is_error("a wrong filter", (await driver.read_all(topic, filter="value ==")).get("error"), reason="INVALID_FILTER")

    reader = await driver.open("reader", topic, filter=wanted)
    first = await driver.read(reader, 1)
    await driver.call("close", name=reader)
    rest = await driver.read_all(topic, filter=wanted, position=first["position"])
    read = first["records"] + rest["records"]
    same("the matches", (values(read), [it["offset"] for it in read], rest.get("error")), (matches, [3, 4, 11], None))
    same("the position at the end", rest["position"].partition(":")[2], "0=20,1=5")

    failed = await driver.read_all(topic, filter="partition == 0 && 1 / (2 - offset) >= 0")
    is_error("a division by zero", failed.get("error"), reason="FILTER_FAILED", retryable=False)
    same("the matches before it", values(failed["records"]), ["0", "1"])

    for member in [Member(driver, topic, mode, filter=wanted, batch_records=3) for mode in ("log", "queue")]:
        await member.until_jobs(1)
        await cluster.until_group(
            member.group, "all is passed", lambda it: it["counts"].get("filtered") == 22 and not lag(it)
        )
        await member.close()
        same(f"the records of {member.group}", [text for job in member.jobs for text in job.values], matches)

    await follow_over_a_lost_connection(case, topic)
