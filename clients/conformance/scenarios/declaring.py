"""What an operator has declared wins, and changes under running members."""

from functools import partial

from case import Case
from checks import is_error, require, same
from cluster import lag
from member import Member, hold
from records import numbered, record
from traffic import HELLO, SETTLE, sent
from wire import fields

from .features import ACTION, DURATION_MS
from .registry import scenario

# Fields of SubscribeHello and QueueConfig, and an action of Settlement.
CONFIG, LEASE_MS, ATTEMPTS_MAX, EXTEND = 5, 1, 2, 3


def overrides(member: Member, *words: str) -> list[str]:
    return list(member.driver.logged(f"{member.group} has declared", *words))


@scenario()
async def create_unless_exists(case: Case) -> None:
    driver, topic = await case.common_driver(), case.name
    for partitions in (2, 3):
        made = await driver.call(
            "create_topic", topic=topic, partitions=partitions, replication_factor=1, if_not_exists=True
        )
        same("the topic", made, {"partitions": 2})
    await case.cluster.produce(topic, ["early"])

    group = {"group": f"{topic}-made", "topic": topic}
    made = await driver.call("create_group", **group, mode="queue-by-key", attempts_max=7)
    same("the new consumer group", made, {"created": True, "declared": ["attempts_max"]})
    error = await driver.error("create_group", **group)
    is_error("a second create_group", error, code="ALREADY_EXISTS", reason="GROUP_EXISTS", retryable=False)
    found = await driver.call(
        "create_group", **group, mode="queue_by_key", lease_ms=5000, filter="", if_not_exists=True
    )
    same("the consumer group that exists", found, {"created": False, "declared": ["attempts_max"]})
    error = await driver.error("create_group", **group, mode="log", if_not_exists=True)
    is_error("another mode", error, reason="GROUP_MISMATCH")

    member = Member(driver, topic, "queue_by_key", group=group["group"])
    await member.until_jobs(1)
    await member.close()
    same("the first delivery", (member.values[0], member.jobs[0].attempt), ("early", 1))
    same("warnings of a member that asks for nothing", overrides(member), [])


@scenario()
async def declared_settings(case: Case) -> None:
    cluster, proxy, topic = case.cluster, await case.proxy(), await case.topic(replicas=1)
    driver, group = await case.driver(proxy.addresses), f"{topic}-queue"
    await driver.call("create_group", group=group, topic=topic, mode="queue", lease_ms=6000, attempts_max=50)
    await cluster.produce(topic, ["first"])
    member = Member(driver, topic, "queue", hold, lease_ms=3_600_000, attempts_max=17)

    def extensions() -> list[int]:
        settlements = [fields(it[2]) for it in sent(proxy, group, SETTLE)]
        return [it.get(DURATION_MS, 6000) for it in settlements if it[ACTION] == EXTEND]

    await member.until("the member extends its lease", extensions)
    same("the lengths of extensions", set(extensions()), {6000})
    same("the settings in the hello", set(fields(sent(proxy, group, HELLO)[0][CONFIG])), {LEASE_MS, ATTEMPTS_MAX})
    member.release()
    proxy.cut()
    await cluster.produce(topic, ["second"])
    await member.until("the member has reconnected", lambda: "second" in member.values)
    await member.close()
    told = overrides(member, "attempts_max = 50", "asked for 17"), overrides(member, "lease_ms = "), overrides(member)
    same(f"the number of warnings in {told[2]}", [len(it) for it in told], [1, 1, 2])
    same("attempts_max", (await cluster.group(group))["group"]["config"]["attempts_max"], 50)

    updated = await driver.call("update_group", group=group, undeclare=["attempts_max"])
    same("the declared settings", updated, {"declared": ["lease_ms"]})
    member = Member(driver, topic, "queue", attempts_max=17)
    await cluster.until_group(group, "the member's value holds", lambda it: it["group"]["config"]["attempts_max"] == 17)
    await member.close()


async def roll_filter(case: Case, topic: str, mode: str) -> None:
    """The topic has the numbers below 10."""
    driver, cluster, group = await case.common_driver(), case.cluster, f"{topic}-{mode}"
    old, new = "value == 1 || value == 11", "value == 2 || value == 12"
    await driver.call("create_group", group=group, topic=topic, mode=mode, filter=old)
    is_error("another filter", await Member(driver, topic, mode, filter=new).request.error(), reason="GROUP_MISMATCH")

    first = Member(driver, topic, mode, filter="(value==1) ||  (value==11)")
    await first.until_jobs(1)
    same("warnings for another spelling", overrides(first), [])
    second = Member(driver, topic, mode, filter=new, follow_declared_filter=True)
    await second.until("the member tells of both filters", partial(overrides, second, old, f"asked for {new}"))
    await driver.call("update_group", group=group, filter=new, validate_only=True)
    passed = await cluster.until_group(
        group, "all is passed", lambda it: it["counts"].get("filtered") == 9 and not lag(it)
    )
    same("the filter after a check", passed["group"]["filter"], old)

    await driver.call("update_group", group=group, filter=new)
    await cluster.produce(topic, numbered(10, 20))
    await first.until("a record of the new filter has come", lambda: "12" in first.values + second.values)
    await first.close()
    await second.close()
    same(f"the records of {group}", sorted({*first.values, *second.values}), ["1", "12"])
    same("warnings of the member that follows", len(overrides(second, f"asked for {new}")), 1)


@scenario()
async def declared_filter(case: Case) -> None:
    for mode in ("log", "queue"):
        topic = await case.topic(replicas=1, suffix=f"-{mode}")
        await case.cluster.produce(topic, numbered(0, 10))
        await roll_filter(case, topic, mode)


@scenario()
async def schema_dependents(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.topic(replicas=1)
    member = Member(driver, topic, "queue", filter="value.total > 1")
    await case.cluster.produce(topic, ['{"total": 2}'])
    await member.until_jobs(1)
    error = await driver.error("update_schema", topic=topic, schema="Header")
    is_error("a schema without the field", error, code="FAILED_PRECONDITION", reason="SCHEMA_IN_USE", retryable=False)
    forced = await driver.call("update_schema", topic=topic, schema="Header", force=True)
    same("the forced update", forced, {"version": 1, "dependents": [member.group]})

    # Only a record that waits makes a stall.
    await case.cluster.produce(topic, ['{"key": "waits"}'])
    await member.until("the member tells of the stall", lambda: driver.logged(member.group, "stalled", "filter"))
    same(
        "the version after a revert",
        (await driver.call("update_schema", topic=topic, revert_to_version=1))["version"],
        1,
    )
    error = await driver.error("update_schema", topic=topic, revert_to_version=2)
    is_error("a revert to no version", error, reason="SCHEMA_NOT_FOUND")
    await driver.call("delete_schema", topic=topic, force=True)
    producer = await driver.open("producer", topic)
    await driver.deliver(producer, [record('{"total": 3}')])
    await driver.call("close", name=producer)
    await member.until("the member goes on", lambda: '{"total": 3}' in member.values)
    await member.close()
    require(len(driver.logged(member.group, "stalled")) <= 3, "the member has repeated its warning with each heartbeat")
