"""A producer adapts to its topic and to its load."""

from typing import Any

from case import Case
from checks import PATIENCE_MS, require, same, until
from records import numbered, record, values
from traffic import APPEND, HELLO, sent

from .producing import lose_ack
from .registry import scenario

WITH_UPDATES, SEQUENCE = 7, 5


@scenario()
async def topic_changes(case: Case) -> None:
    (driver, proxy), cluster = await case.observed_driver(), case.cluster
    topic = await cluster.create_topic(case.name, 1, 1, "--record-bytes-max=1KiB")
    producer = await driver.open("producer", topic)
    require(sent(proxy, topic, HELLO)[0].get(WITH_UPDATES), "the hello lacks with_updates")

    async def large_error() -> Any:
        return (await (await driver.send(producer, [record("x" * 2000)])).ok())["results"][0].get("error")

    async def takes_large() -> bool:
        return not await large_error()

    async def uses_both() -> bool:
        results = await driver.deliver(producer, [record("keyed", key=key) for key in numbered(0, 10)])
        return {it["partition"] for it in results} == {0, 1}

    async def refuses_large() -> bool:
        before = sent(proxy, topic, APPEND)
        return bool(await large_error()) and sent(proxy, topic, APPEND) == before

    require(await refuses_large(), "the producer sent a record above the limit")
    await cluster.run("topic", "alter", topic, "--partitions=2", "--record-bytes-max=4KiB")
    await until("the producer uses the new partition", uses_both)
    await until("the producer obeys the higher limit", takes_large)
    await cluster.run("topic", "alter", topic, "--record-bytes-max=1KiB")
    await until("the producer obeys the lower limit", refuses_large)
    await driver.ask("close", name=producer).answer()


@scenario()
async def batching_under_load(case: Case) -> None:
    topic, proxy = await case.topic(replicas=1), await case.proxy()
    driver = await case.driver(proxy.addresses)
    producer = await driver.open("producer", topic, delivery_timeout_ms=2 * PATIENCE_MS)
    # Each record has its own request, and the first stays in flight.
    records = [record(f"record {text}.") for text in numbered(0, 100)]
    requests = await lose_ack(case, proxy, driver, producer, records, 0)
    proxy.cut()
    proxy.restore()
    for request in requests:
        await request.acks()
    same("the log", values(await case.cluster.consume(topic)), values(records))
    batches = len({it.get(SEQUENCE, 0) for it in sent(proxy, topic, APPEND)})
    # 16 records may go alone, and the others share a batch.
    require(batches <= 17, f"{len(records)} records went in {batches} batches, although the first was in flight")
