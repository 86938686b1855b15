"""A library does not wait in silence for something that a user has misspelt."""

from case import Case
from checks import all_of, is_error, require, until
from driver import Request
from member import Member

from .registry import scenario

WARNING_SECONDS = 15
LINES_MAX = 5


@scenario(waits=True)
async def misspelt_topic(case: Case) -> None:
    driver = await case.driver(case.cluster.addresses, timeout_ms=None)
    # The start of a driver does not count.
    await driver.call("list_nodes")

    async def member_warns(mode: str) -> None:
        topic = f"ordrs-{mode}-{case.language}"
        member = Member(driver, topic, mode, group=f"{case.name}-{mode}")
        await until(f"a member in mode {mode} names its missing topic", lambda: driver.logged(topic), WARNING_SECONDS)
        await case.cluster.produce(await case.cluster.create_topic(topic, 1, 1), ["key\tlate"])
        await member.until_jobs(1)
        require(len(driver.logged(topic)) <= LINES_MAX, f"a member in mode {mode} floods the log")
        await member.close()

    async def fails_or_warns(kind: str, op: str, fields: dict[str, int], **options: object) -> None:
        topic, name = f"ordrs-{kind}-{case.language}", driver.name(kind)
        request: Request = driver.ask(kind, name=name, topic=topic, **options)

        def has_told() -> bool:
            return bool(request.done or driver.logged(topic))

        await until(f"a {kind} opens, or names its missing topic", has_told, WARNING_SECONDS)
        if request.done and not await request.error():
            request = driver.ask(op, name=name, **fields)
            await until(f"a {kind} names its missing topic", has_told, WARNING_SECONDS)
        if request.done:
            error = await request.error() or (await request.ok()).get("error")
            is_error(f"a {kind}", error, reason="UNKNOWN_TOPIC")

    await all_of(
        *map(member_warns, ("log", "queue", "queue_by_key")),
        fails_or_warns("reader", "read", {"count": 1}, follow=True),
        fails_or_warns("watch", "watch_next", {}, prefix=""),
        fails_or_warns("table", "table_sync", {}),
    )
