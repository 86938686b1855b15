"""Producers and calls under faults."""

import asyncio
import time
from os.path import commonprefix

from checks import PATIENCE_MS, is_error, require, same, until
from member import Member, hold
from proxy import DOWN, UP
from records import numbered, place, record, value, values

from .basics import check_acks
from .registry import scenario

# How long a scenario watches for something that must not happen. A busy machine cannot make that fail.
WATCH_SECONDS = 2
# A SubscribeRequest with a MemberHeartbeat, after its length.
MEMBER_HEARTBEAT = "\0\0\0\0\x02\x32\0"


async def until_stored(cluster, topic, count):
    async def stored():
        return sum(it["end_offset"] or 0 for it in (await cluster.describe(topic))["partitions"]) >= count

    await until(f"the log has {count} records", stored)


async def lose_ack(case, proxy, driver, producer, records, before):
    """Returns a request for each record, after the log has grown beyond `before` records and the proxy has lost the ack."""
    lost = proxy.lost[DOWN]
    proxy.drop_answers_after(commonprefix(values(records)))
    requests = [await driver.send(producer, [it]) for it in records]
    await until_stored(case.cluster, case.name, before + 1)
    await until("the proxy has lost an answer", lambda: proxy.lost[DOWN] > lost)
    return requests


@scenario()
async def idempotent_retry(case):
    topic, proxy = await case.topic(2), await case.proxy()
    driver = await case.driver(proxy.addresses)
    producer = await driver.open("producer", topic, linger_ms=0)
    records, results = [], []
    for turn in range(2):
        # The last ack shows that the stream is open.
        records.append(record(f"open {turn}"))
        results += await driver.deliver(producer, records[-1:])
        # More batches than the window holds.
        lost = [record(f"record {turn}.{number}.", key=str(number % 5)) for number in range(60)]
        requests = await lose_ack(case, proxy, driver, producer, lost, len(records))
        early = [request.message for request in requests if request.done]
        require(not early, f"a record has a result although no ack came: {early[:1]}")
        proxy.cut()
        proxy.restore()
        records += lost
        results += [result for request in requests for result in await request.acks()]
        require(any(proxy.count(value(it)) > 1 for it in lost), "the client repeated no record")
    check_acks(await case.cluster.consume(topic), records, results)


@scenario(slow=True)
async def quota_and_retry_info(case):
    """The first node allows a third of each quota."""
    cluster, topic, proxy = case.cluster, await case.topic(), await case.proxy(own_address=True)
    driver = await case.driver(proxy.addresses[:1])
    await cluster.set_quota(f"topic/{topic}", "records-in", 30)
    producer = await driver.open("producer", topic, linger_ms=500, delivery_timeout_ms=12_000)
    records, start = [record(text) for text in numbered(0, 340)], time.monotonic()
    # The broker takes the first batch, and the second waits 16 s: longer than the delivery timeout.
    results = await driver.deliver(producer, records[:170]) + await driver.deliver(producer, records[170:])
    require(time.monotonic() - start > 15, "the quota did not slow the producer")
    await driver.call("close", name=producer)
    check_acks(await cluster.consume(topic), records, results)

    await cluster.set_quota(f"address/{proxy.source}", "requests", 1)

    async def refused():
        # RetryInfo says about 3 s. A client that ignores it makes many attempts in that time.
        before = proxy.count(topic)
        await driver.call("get_topic", topic=topic)
        attempts = proxy.count(topic) - before
        require(attempts <= 3, f"{attempts} attempts of one call: the client does not wait as RetryInfo says")
        return attempts > 1

    await until("a call is refused and repeated", refused)


@scenario(slow=True)
async def deadline(case):
    cluster, topic, proxy = case.cluster, await case.topic(), await case.proxy(own_address=True)
    producer, timeout, acked = "producer", 2, []

    # With such short timeouts, a busy machine can make any single attempt fail.
    async def connected():
        driver = await case.driver(None)
        error = await driver.error("connect", servers=proxy.addresses[:1], timeout_ms=timeout * 1000)
        if error:
            require(error["retryable"], f"connect: {error}")
            await driver.close()
        return not error and driver

    async def opened():
        return not await driver.error("producer", name=producer, topic=topic, delivery_timeout_ms=4000)

    async def delivered():
        text = driver.name("record ")
        (result,) = (await (await driver.send(producer, [record(text)])).ok())["results"]
        acked.extend([] if result.get("error") else [(place(result), text)])
        return not result.get("error")

    driver = await until("a client connects", connected)
    await until("the producer opens", opened)
    await until("a record is delivered", delivered)
    (lost,) = await lose_ack(case, proxy, driver, producer, [record("its ack is lost")], len(await cluster.consume(topic)))
    start, late = time.monotonic(), ("DEADLINE_EXCEEDED", "UNAVAILABLE")
    is_error("a call without an answer", await driver.error("get_topic", topic=topic), code=late, retryable=True)
    waited = time.monotonic() - start
    require(timeout / 2 < waited < timeout + 20, f"a call with a timeout of {timeout} s failed after {waited:.1f} s")
    is_error("a record without an ack", (await lost.ok())["results"][0].get("error"), code=late)
    proxy.cut()
    proxy.restore()
    # The broker has the record that was given up, and must not take the next for its duplicate.
    await until("a record is delivered after one was given up", delivered)
    await driver.ask("close", name=producer).answer()
    stored = [(place(it), value(it)) for it in await cluster.consume(topic)]
    require(set(acked) <= set(stored), f"the acks {acked} do not fit the log {stored}")

    await cluster.set_quota(f"address/{proxy.source}", "requests", 1)

    async def fails_at_once():
        start = time.monotonic()
        error = await driver.error("get_topic", topic=topic) or {}
        return error.get("reason") == "QUOTA_EXCEEDED" and time.monotonic() - start < timeout / 2 and error

    error = await until("a call fails at once with QUOTA_EXCEEDED, because RetryInfo ends after its deadline", fails_at_once)
    require(error["retryable"] and error.get("retry_after_ms"), f"no retry delay: {error}")


@scenario()
async def close_while_busy(case):
    cluster, topic, proxy = case.cluster, await case.topic(), await case.proxy()
    driver = await case.driver(proxy.addresses)
    # Only a flush or a close sends these records.
    producer = await driver.open("producer", topic, linger_ms=2 * PATIENCE_MS, delivery_timeout_ms=4 * PATIENCE_MS)
    for op, start in (("flush", 0), ("close", 5)):
        request = await driver.send(producer, [record(text) for text in numbered(start, start + 5)])
        same(f"records in the log before the {op}", len(await cluster.consume(topic)), start)
        await driver.call(op, name=producer)
        same(f"the log after the {op}", values(await cluster.consume(topic)), numbered(0, start + 5))
        await request.acks()

    reader = await driver.open("reader", topic, follow=True, latest=True)
    reading = driver.ask("read", name=reader, count=1)
    member = Member(driver, topic, "queue", hold, concurrency=2)
    await member.until_jobs(2)
    require(not reading.done, f"a read ended without a record: {reading.message}")
    await driver.call("close", name=reader)
    same("a read that a close has ended", [(await reading.ok()).get(it) or None for it in ("records", "error")], [None, None])

    closing = driver.ask("close", name=member.name)
    heartbeats = proxy.count(MEMBER_HEARTBEAT)
    await asyncio.sleep(WATCH_SECONDS)
    await until("a heartbeat while the handlers run", lambda: closing.done or proxy.count(MEMBER_HEARTBEAT) > heartbeats)
    require(not closing.done, f"the member closed while its handlers ran: {closing.message}")
    member.release()
    await closing.ok()
    await member.request.ok()
    group = await cluster.until_group(member.group, "the member has left", lambda it: not it["members"])
    same("acked records", group["counts"]["acked"], len(member.jobs))

    producer = await driver.open("producer", topic, delivery_timeout_ms=4 * PATIENCE_MS)
    await driver.deliver(producer, [record("open")])
    proxy.dropping = {UP, DOWN}
    request = await driver.send(producer, [record("given up")])
    require(await driver.error("close", name=producer, timeout_ms=1000), "a close that missed its deadline has no error")
    is_error("a record that a close has given up", (await request.ok())["results"][0].get("error"), code="CANCELLED")
    same("exit code of the driver", await driver.exit_code(), 0)


@scenario()
async def back_pressure(case):
    topic, proxy = await case.topic(replicas=1), await case.proxy()
    driver = await case.driver(proxy.addresses)
    producer = await driver.open("producer", topic, buffer_bytes=128 << 10)
    records = [record(f"record {text}.".ljust(4096)) for text in numbered(0, 160)]
    results = await driver.deliver(producer, records[:1])
    proxy.drop_answers_after("record 1.")
    request = driver.ask("send", name=producer, records=records[1:])
    await until_stored(case.cluster, topic, 2)
    await asyncio.sleep(WATCH_SECONDS)
    require(not request.accepted.is_set(), f"the producer took five times its buffer without an ack: {request.message}")
    proxy.cut()
    proxy.restore()
    results += await request.acks()
    check_acks(await case.cluster.consume(topic), records, results)
