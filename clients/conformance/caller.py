"""A client of the secure cluster: its files of credentials, and one stream of each kind."""

import asyncio
import math
import time
from pathlib import Path
from typing import Any

from case import Case
from checks import PATIENCE_MS, all_of, is_error, same, until
from driver import Driver
from member import Member
from records import numbered, record, values
from secure import make_secrets, replace

# A client that repeats a refused call until this timeout fails its scenario.
ENDLESS_MS = 10 * PATIENCE_MS
DENIED = {"code": "PERMISSION_DENIED", "reason": "PERMISSION_DENIED", "retryable": False}
# A client reads its files again within this time.
REREAD_SECONDS = 2.1
MODES = ("log", "queue")
# A broker keeps the session of a member for a little longer than this after its credentials have ended.
RENEWAL_SECONDS = 8


def grants(topic: str) -> list[str]:
    """The least that `Streams` needs."""
    return [f"--produce={topic}", f"--consume={topic}", *(f"--group={topic}-{mode}" for mode in MODES)]


async def foreign_secrets(case: Case) -> Path:
    """The secrets of another cluster."""
    secrets: Path = await case.run.once("foreign", lambda: make_secrets(case.run.kelda, case.run.path("foreign")))
    return secrets


class Files:
    """The files of one client, by their fields of `connect`."""

    def __init__(self, case: Case, **contents: str) -> None:
        contents.setdefault("ca_file", case.cluster.ca_file.read_text())
        self.paths = {field: case.run.path(field) for field in contents}
        self.options = {field: str(path) for field, path in self.paths.items()}
        self.write(**contents)

    def write(self, **contents: str) -> None:
        for field, text in contents.items():
            # As an editor on Windows saves it.
            replace(self.paths[field], "\ufeff" + f"{text}\n".replace("\n", "\r\n"))


class Streams:
    """A producer, a reader, a member and a worker of one topic."""

    def __init__(self, driver: Driver, topic: str) -> None:
        self.driver, self.topic, self.count = driver, topic, 0
        self.carried_at, self.has_stalled = math.inf, False

    async def open(self) -> Streams:
        self.producer = await self.driver.open("producer", self.topic, delivery_timeout_ms=ENDLESS_MS)
        self.reader = await self.driver.open("reader", self.topic, follow=True)
        self.members = [Member(self.driver, self.topic, mode) for mode in MODES]
        await self.carry_records()
        return self

    async def carry_records(self) -> None:
        texts, self.count = numbered(self.count, self.count + 3), self.count + 3
        await self.driver.deliver(self.producer, [record(text) for text in texts])
        same("records of the reader", values((await self.driver.read(self.reader, 3))["records"]), texts)
        await all_of(*map(self._until_handled, self.members))
        self.has_stalled |= time.monotonic() - self.carried_at > RENEWAL_SECONDS
        self.carried_at = time.monotonic()
        for member in self.members:
            # A busy machine may have cost the member its session, and then records rightly come again.
            handled = set(member.values) if self.has_stalled else member.values
            same(f"records of {member.group}", sorted(handled), sorted(numbered(0, self.count)))

    async def _until_handled(self, member: Member) -> None:
        await member.until(f"{member.group} has {self.count} records", lambda: len(set(member.values)) >= self.count)

    async def carry_records_until(self, moment: float) -> None:
        while time.monotonic() < moment:
            await self.carry_records()
            await asyncio.sleep(0.25)
        await self.carry_records()

    async def reading_ends(self, **expected: Any) -> None:
        answer = await self.driver.call("read", name=self.reader, count=1_000_000)
        is_error("the reader", answer.get("error"), **expected)
        for member in self.members:
            is_error(member.group, await member.request.error(), **expected)

    async def producing_ends(self, **expected: Any) -> None:
        error = await until("the producer fails", lambda: send_error(self.driver, self.producer))
        is_error("the producer", error, **expected)

    async def close(self) -> None:
        names = self.producer, self.reader
        await all_of(*(it.close() for it in self.members), *(self.driver.call("close", name=name) for name in names))


async def send_error(driver: Driver, producer: str, text: str = "refused") -> Any:
    return (await (await driver.send(producer, [record(text)])).ok())["results"][0].get("error")


async def first_error(driver: Driver, topic: str, servers: list[str], timeout_ms: int, **options: str) -> Any:
    """A client may connect at once, or with its first call."""
    error = await driver.error("connect", servers=servers, timeout_ms=timeout_ms, **options)
    return error or await driver.error("get_topic", topic=topic)


async def nothing_opens(driver: Driver, topic: str, **expected: Any) -> None:
    name = driver.name("producer")
    is_error(
        "a producer",
        await driver.error("producer", name=name, topic=topic) or await send_error(driver, name),
        **expected,
    )
    is_error("a reader", (await driver.read_all(topic)).get("error"), **expected)
    is_error("a member", await Member(driver, topic, "log").request.error(), **expected)
