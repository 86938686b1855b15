"""The defaults of a library work at 256 kbit/s with a round trip of 600 ms, and fill the link."""

import base64
import random
from collections.abc import Callable
from typing import Any

from case import Case
from checks import PATIENCE_SECONDS, all_of, require, same, short, until
from cluster import lag
from driver import Driver, Request
from member import Member
from records import record, value, values
from slow_link import BYTES_PER_SECOND, Direction, SlowLink

from .registry import scenario

GOODPUT_MIN = 0.7
VALUE_BYTES = 2000
# A message of the broker has up to 1 MiB.
BACKLOG_BYTES = 1_200_000
# The link needs longer for these than the default delivery timeout of 2 minutes.
LONG_BACKLOG_BYTES = 4_200_000
LARGE_VALUE_BYTES = 1_000_000
# `Driver.open` would set these.
PRODUCER_DEFAULTS = {"compression": None, "delivery_timeout_ms": None}


def noise(total_bytes: int, value_bytes: int = VALUE_BYTES) -> list[str]:
    """Texts that hardly compress."""
    source = random.Random(total_bytes)
    return [
        base64.b85encode(source.randbytes(value_bytes * 4 // 5)).decode() for _ in range(total_bytes // value_bytes)
    ]


async def far_driver(case: Case) -> tuple[Driver, SlowLink]:
    link = SlowLink(case.cluster.ports).start()
    case.cleanup.push_async_callback(link.close)
    return await case.driver(link.addresses, timeout_ms=None), link


async def backlog(case: Case) -> tuple[str, list[str]]:
    """A table for all languages, and its values."""

    async def make() -> tuple[str, list[str]]:
        topic, texts = await case.cluster.create_topic("far-backlog", 1, 1, "--key-index"), noise(BACKLOG_BYTES)
        await case.cluster.produce(topic, [f"{key:04}\t{it}" for key, it in enumerate(texts)], "--compression=none")
        return topic, texts

    made: tuple[str, list[str]] = await case.run.once("far-backlog", make)
    return made


async def fills(what: str, direction: Direction, size: int, is_done: Callable[[], Any]) -> None:
    """Waits for the transfer of so many useful bytes, which begins now."""
    direction.reset()
    await until(what, is_done, PATIENCE_SECONDS + size // BYTES_PER_SECOND)
    goodput = direction.goodput(size)
    require(
        goodput >= GOODPUT_MIN,
        f"{what} at {goodput:.2f} of the link's rate; it carried {direction.carried} bytes for {size}",
    )


async def answered(request: Request, direction: Direction, size: int) -> Any:
    def is_done() -> bool:
        answer = request.message or {}
        parts = [answer, answer.get("ok") or {}, *(answer.get("ok") or {}).get("results", [])]
        error = next(filter(None, (it.get("error") for it in parts)), None)
        require(not error, f"{request.what}, after {direction.carried} bytes: {short(error)}")
        return bool(request.done)

    await fills(f"{request.what} ends", direction, size, is_done)
    return await request.ok()


async def produces(case: Case, driver: Driver, link: SlowLink, topic: str, texts: list[str]) -> None:
    producer = await driver.open("producer", topic, **PRODUCER_DEFAULTS)
    await answered(driver.ask("send", name=producer, records=list(map(record, texts))), link.up, sum(map(len, texts)))
    await driver.call("close", name=producer)
    same("records in the log", values(await case.cluster.consume(topic)), texts)


async def reads(driver: Driver, link: SlowLink, topic: str, texts: list[str]) -> None:
    reading = driver.ask("read", name=await driver.open("reader", topic), count=len(texts))
    same("records of the reader", values((await answered(reading, link.down, sum(map(len, texts))))["records"]), texts)


async def member_works(case: Case, mode: str) -> None:
    (driver, link), (topic, texts) = await all_of(far_driver(case), backlog(case))
    member = Member(driver, topic, mode, group=case.name, session_timeout_ms=None)

    def is_done() -> bool:
        require(not member.request.done, f"the member has ended: {short(member.request.message)}")
        return len(set(member.values)) == len(texts)

    await fills("the member handles the backlog", link.down, BACKLOG_BYTES, is_done)
    await case.cluster.until_group(member.group, "all records are done", lambda it: lag(it) == 0)
    await member.close()
    same("records of the member", sorted(set(member.values)), sorted(texts))


@scenario(slow=True, rated=True)
async def slow_link_producer(case: Case) -> None:
    (driver, link), topic = await all_of(far_driver(case), case.topic(replicas=1))
    await produces(case, driver, link, topic, noise(LONG_BACKLOG_BYTES))


@scenario(rated=True)
async def slow_link_reader(case: Case) -> None:
    (driver, link), (topic, texts) = await all_of(far_driver(case), backlog(case))
    await reads(driver, link, topic, texts)


@scenario(rated=True)
async def slow_link_large_record(case: Case) -> None:
    """No library can split this message, which takes half a minute in each direction."""
    (driver, link), topic = await all_of(far_driver(case), case.topic(replicas=1))
    texts = noise(LARGE_VALUE_BYTES, LARGE_VALUE_BYTES)
    await produces(case, driver, link, topic, texts)
    await reads(driver, link, topic, texts)


@scenario(rated=True)
async def slow_link_member(case: Case) -> None:
    await member_works(case, "log")


@scenario(rated=True)
async def slow_link_worker(case: Case) -> None:
    await member_works(case, "queue")


@scenario(rated=True)
async def slow_link_tables(case: Case) -> None:
    (driver, link), (topic, texts) = await all_of(far_driver(case), backlog(case))
    watch, seen = await driver.open("watch", topic, prefix=""), []

    async def follow() -> None:
        while entry := (await driver.call("watch_next", name=watch)).get("entry"):
            seen.append(value(entry))

    await all_of(
        follow(), fills("the watch gets all values", link.down, BACKLOG_BYTES, lambda: len(seen) >= len(texts))
    )
    same("values of the watch", seen, texts)
    await driver.call("close", name=watch)

    table = await driver.open("table", topic)
    await answered(driver.ask("table_sync", name=table), link.down, BACKLOG_BYTES)
    same(
        "values of the table", sorted(values((await driver.call("table_state", name=table))["entries"])), sorted(texts)
    )
