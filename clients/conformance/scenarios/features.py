"""All libraries have the same features, options and defaults."""

import json
from typing import Any

import machine
import option_table
from case import Case
from checks import PATIENCE_MS, require, same
from member import Member
from proxy import Proxy
from records import numbered, record
from traffic import APPEND, HELLO, SETTLE, Message, sent
from wire import field, fields, unb64

from .registry import scenario

# Fields of Settlement, and its action for a nack.
ACTION, DURATION_MS, BATCH_FAILED, NACK = 5, 6, 8, 2
HELLO_FIELDS = {"instance_id": 7, "session_timeout_ms": 8, "processing_timeout_ms": 9, "revoke_timeout_ms": 10}


def first_nack(proxy: Proxy, group: str) -> Message:
    nacks: list[Message] = [fields(it[2]) for it in sent(proxy, group, SETTLE) if fields(it[2])[ACTION] == NACK]
    require(nacks, "the member has sent no nack")
    return nacks[0]


@scenario()
async def wrong_calls(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.topic(replicas=1)
    producer = await driver.open("producer", topic)
    calls = (await driver.call("wrong_calls", name=producer, topic=topic))["calls"]
    require(len(calls) >= 2, f"the driver made only these wrong calls: {calls}")
    same("wrong calls without an error", [it["call"] for it in calls if not it.get("error")], [])
    (result,) = await driver.deliver(producer, [record("right")])
    same("records that the wrong calls have stored", result["offset"], 0)
    await driver.call("close", name=producer)


@scenario()
async def typed_values(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.topic(replicas=1)
    text, formats = 'Grüße, "世界" \\ 🦆\n', ("text", "json", "protobuf")
    producer = await driver.open("producer", topic)
    for name in formats:
        await driver.call("send_value", name=producer, format=name, text=text)
    as_text, as_json, as_protobuf = (unb64(it["value"]) for it in await case.cluster.consume(topic))
    same("stored values", [as_text, json.loads(as_json), as_protobuf], [text.encode(), {"text": text}, field(1, text)])
    await driver.deliver(producer, [record('{"text": "cut'), record(field(1, text)[:-1])])
    await driver.call("close", name=producer)

    reader = await driver.open("reader", topic)
    for name in formats:
        same(f"the value as {name}", await driver.call("read_value", name=reader, format=name), {"text": text})
    for name in formats[1:]:
        require(await driver.error("read_value", name=reader, format=name), f"truncated {name} gave no error")
    await driver.call("close", name=reader)


@scenario()
async def batch_handler(case: Case) -> None:
    (driver, proxy), cluster, topic = await case.observed_driver(), case.cluster, await case.topic(replicas=1)
    # The last batch is not full.
    texts = numbered(0, 10)
    await cluster.produce(topic, texts)
    log = Member(driver, topic, "log", batch_records=4)
    await log.until("the last record is handled", lambda: log.jobs and texts[-1] in log.jobs[-1].values)
    await log.close()
    same("records of the batches", [text for job in log.jobs for text in job.values], texts)
    same("the commit", (await cluster.group(log.group))["partitions"][0]["position"]["offset"], len(texts))

    given = {"batch_records": 4, "attempts_max": 2, "retry_delay_ms": 0, "lease_ms": 4 * PATIENCE_MS}
    queue = Member(driver, topic, "queue", lambda job: "fail" if "1" in job.values else "ack", **given)
    await queue.until_jobs(1)
    group = await cluster.until_group(
        queue.group, "all is settled", lambda it: it["counts"]["acked"] + it["counts"]["dead_letters"] == len(texts)
    )
    await queue.close()
    same("the largest batches", [max(len(job.values) for job in it.jobs) for it in (log, queue)], [4, 4])
    same("dead letters of one bad record", group["counts"]["dead_letters"], 1)
    same("batch_failed", first_nack(proxy, queue.group).get(BATCH_FAILED), 1)


@scenario()
async def nack_with_delay(case: Case) -> None:
    (driver, proxy), topic = await case.observed_driver(), await case.topic(replicas=1)
    await case.cluster.produce(topic, ["later"])
    member = Member(driver, topic, "queue", lambda job: job.attempt > 1 and "ack", lease_ms=4 * PATIENCE_MS)
    await member.until_jobs(1)
    member.jobs[0].finish("fail", delay_ms=250)
    await member.until_jobs(2)
    await member.close()
    nack = first_nack(proxy, member.group)
    same("delay and batch_failed of the nack", (nack.get(DURATION_MS), nack.get(BATCH_FAILED)), (250, 0))
    same("attempts and causes", [(job.attempt, job.last_cause) for job in member.jobs], [(1, None), (2, "nacked")])


@scenario(cluster=None)
async def test_fixture(case: Case) -> None:
    driver, kelda = await case.common_driver(), case.run.kelda
    name = driver.name("broker")
    server = "--server=" + (await driver.call("start_broker", name=name, binary=str(kelda)))["address"]
    try:
        code, _, errors = await machine.run(kelda, "topic", "create", case.name, server, "--timeout=80s")
        require(code == 0, f"the fixture's broker does not work: {errors}")
    finally:
        await driver.call("close", name=name)
    code, _, _ = await machine.run(kelda, "topic", "describe", case.name, server, "--timeout=2s")
    require(code != 0, "the fixture's broker runs after its close")


async def hello(case: Case, mode: str, **given: Any) -> dict[str, Any]:
    """The options that a new member of the case's topic sends. The topic must have a record."""
    driver, proxy = await case.observed_driver()
    member = Member(driver, case.name, mode, group=driver.name(case.name), **given)
    await member.until_jobs(1)
    await member.close()
    message = sent(proxy, member.group, HELLO)[0]
    found = {name: message.get(number) for name, number in HELLO_FIELDS.items()}
    return {**found, "retry_delay_ms": fields(message.get(5, b"")).get(3)}


@scenario()
async def options(case: Case) -> None:
    (driver, proxy), topic = await case.observed_driver(), await case.topic(replicas=1)
    producer = await driver.open("producer", topic, batch_bytes=1000, linger_ms=PATIENCE_MS // 2)
    request = await driver.send(producer, [record("x" * 600)] * 6)
    await driver.call("close", name=producer)
    await request.acks()
    require(len(sent(proxy, topic, APPEND)) >= 3, "batch_bytes does not limit the batches")

    timeouts = {"session_timeout_ms": 91_000, "processing_timeout_ms": 92_000, "revoke_timeout_ms": 93_000}
    found = await hello(case, "log", instance_id="one", **timeouts)
    same("the hello", found, {**timeouts, "instance_id": b"one", "retry_delay_ms": None})
    same("retry_delay_ms", (await hello(case, "queue", retry_delay_ms=1234))["retry_delay_ms"], 1234)
    # Released brokers refuse more than an hour. Without a value, today's take the processing timeout.
    for processing, revoke in ((600_000, 600_000), (7_200_000, None)):
        found = await hello(case, "log", processing_timeout_ms=processing)
        same(f"revoke timeout for a processing timeout of {processing}", found["revoke_timeout_ms"], revoke)


@scenario()
async def defaults(case: Case) -> None:
    driver = await case.common_driver()
    await case.cluster.produce(await case.topic(replicas=1), ["first"])
    found = {**await hello(case, "log", session_timeout_ms=None), **await driver.call("defaults")}
    # What applies if a library has no value.
    numbers = {"linger_ms": 0, "session_timeout_ms": 10_000, "processing_timeout_ms": 300_000}
    numbers.update((name, round(it)) for name, it in found.items() if it is not None)
    case.run.defaults[case.language] = numbers
    actual, documented = option_table.column(numbers), option_table.documented(case.language)
    same("the library's options, against clients/README.md", [*actual.items()], [*documented.items()])
