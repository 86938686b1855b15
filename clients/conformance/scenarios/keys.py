"""Reading and writing by key."""

from typing import Any

from case import Case
from checks import all_of, is_error, require, same, until
from driver import Driver
from proxy import DOWN
from records import numbered, record, value, values
from wire import b64, unb64

from .registry import scenario

MISMATCH = {"code": "ABORTED", "reason": "REVISION_MISMATCH", "retryable": False}
ODD_KEYS = (b"", b"\xff\x00/%\n", b"\xfe\x00/%\n")


async def put(driver: Driver, topic: str, key: Any, text: str, **options: Any) -> Any:
    return (await driver.call("kv_put", topic=topic, **record(text, key), **options))["revision"]


async def get(driver: Driver, topic: str, key: Any) -> Any:
    return (await driver.call("kv_get", topic=topic, key=b64(key))).get("entry")


async def events(driver: Driver, watch: str, count: int) -> list[str]:
    """The next events: `KEY=VALUE`, `KEY deleted`, `KEY expired` or `current`."""
    texts = []
    for _ in range(count):
        event = await driver.call("watch_next", name=watch)
        if entry := event.get("entry"):
            end = " expired" if entry.get("expired") else " deleted"
            texts.append(unb64(entry["key"]).decode() + (end if entry.get("value") is None else f"={value(entry)}"))
        else:
            texts.append("current" if event.get("current") else "closed")
    return texts


@scenario()
async def many_watches(case: Case) -> None:
    """They are more than the 256 streams that a broker takes on one connection."""
    topic = await case.cluster.create_topic(case.name, 1, 1, "--key-index")
    driver, watches = await case.driver(case.cluster.addresses[:1]), []
    for number in range(300):
        watches.append(await driver.open("watch", topic, key=b64(str(number))))
        same(f"watch {number}", await events(driver, watches[-1], 1), ["current"])
        if 250 <= number < 260:
            # No library may repeat this call, so a wait for a free stream would fail it.
            await driver.call("append", topic=topic, records=[record("any", "other")])
    for number in 0, 299:
        await put(driver, topic, str(number), "new")
        same("the value beside the watches", value(await get(driver, topic, str(number))), "new")
        same(f"watch {number}", await events(driver, watches[number], 1), [f"{number}=new"])


@scenario()
async def keys_and_conditions(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.cluster.create_topic(case.name, 1, 3, "--key-index")
    same("an absent key", await get(driver, topic, "k"), None)
    headers = [{"key": "by", "value": b64("me")}]
    same("the first revision", await put(driver, topic, "k", "a", if_absent=True, headers=headers), 0)
    entry = await get(driver, topic, "k")
    same("the entry", (value(entry), entry["revision"], entry["headers"]), ("a", 0, headers))

    async def refused(op: str, revision: Any, **condition: Any) -> None:
        error = await driver.error(op, topic=topic, **record("refused", "k"), **condition)
        is_error(f"{op} with {condition}", error, **MISMATCH, revision=revision)

    await refused("kv_put", 0, if_absent=True)
    same("the next revision", await put(driver, topic, "k", "b", if_revision=0), 1)
    await refused("kv_put", 1, if_revision=0)
    await refused("kv_delete", 1, if_revision=0)
    same("the tombstone", await driver.call("kv_delete", topic=topic, key=b64("k"), if_revision=1), {"revision": 2})
    await refused("kv_put", None, if_present=True)
    await refused("kv_delete", None, if_present=True)

    revisions = await all_of(*(put(driver, topic, key, "") for key in ODD_KEYS))
    same("concurrent writes", sorted(revisions), [3, 4, 5])
    found = [await get(driver, topic, key) for key in ODD_KEYS]
    same("their entries", [(it["revision"], it["value"]) for it in found], [(it, "") for it in revisions])


@scenario()
async def key_pages(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.cluster.create_topic(case.name, 1, 1, "--key-index")
    texts = numbered(0, 1100)
    await case.cluster.produce(topic, [f"stream\t{it}" for it in texts] + [f"user/{it}\t{it}" for it in texts])
    same("the keys", values((await driver.call("kv_list", topic=topic, prefix=b64("user/")))["entries"]), texts)
    for after, expected in (None, texts), (0, texts[1:]):
        answer = await driver.call("kv_revisions", topic=topic, key=b64("stream"), after=after)
        same(f"the revisions after {after}", values(answer["entries"]), expected)


@scenario()
async def keys_over_lost_connections(case: Case) -> None:
    cluster, proxy, direct = case.cluster, await case.proxy(), await case.common_driver()
    driver, topic = await all_of(case.driver(proxy.addresses), cluster.create_topic(case.name, 1, 3, "--key-index"))
    await cluster.produce(topic, ["a\told", "other\t1", "a\t1", "ab\t2"])
    one, some = await driver.open("watch", topic, key=b64("a")), await driver.open("watch", topic, prefix=b64("a"))
    same("the watch of a key", await events(driver, one, 2), ["a=1", "current"])
    same("the watch of a prefix", await events(driver, some, 3), ["a=1", "ab=2", "current"])

    proxy.drop_answers_after("lost-response")
    writing = driver.ask("kv_put", topic=topic, **record("lost-response", "ac"), if_absent=True)
    await until("the write is stored", lambda: get(direct, topic, "ac"))
    await until("its response is lost", lambda: proxy.lost[DOWN])
    proxy.block()
    await direct.call("kv_delete", topic=topic, key=b64("a"))
    proxy.restore()
    same("the repeated write", await writing.ok(), {"revision": 4})
    require(proxy.count("lost-response") > 1, "the client has not repeated the write")
    same("the resumed watch of a prefix", await events(driver, some, 2), ["ac=lost-response", "a deleted"])
    same("the next revision", await put(driver, topic, "a", "lock", ttl_ms=1), 6)
    same("the resumed watch of a key", await events(driver, one, 3), ["a deleted", "a=lock", "a expired"])
    waiting = driver.ask("watch_next", name=one)
    await get(driver, topic, "a")
    await driver.call("close", name=one)
    same("a closed watch", (await waiting.ok()).get("entry"), None)


@scenario()
async def refused_repeat_of_a_stored_put(case: Case) -> None:
    cluster, proxy, direct = case.cluster, await case.proxy(), await case.common_driver()
    driver, topic = await all_of(case.driver(proxy.addresses), cluster.create_topic(case.name, 1, 3, "--key-index"))
    await get(driver, topic, "lock")
    proxy.drop_answers_after("lost-response")
    writing = driver.ask("kv_put", topic=topic, **record("lost-response", "lock"), if_absent=True)
    await until("the write is stored", lambda: get(direct, topic, "lock"))
    await until("its response is lost", lambda: proxy.lost[DOWN])
    proxy.block()
    await cluster.run("topic", "alter", topic, "--key-index=false")

    async def is_off() -> bool:
        described = [await cluster.json("topic", "describe", topic, node=it) for it in range(3)]
        return not any(it["config"]["key_index"] for it in described)

    await until("all nodes know it", is_off)
    proxy.restore()
    is_error("the put", await writing.error(), code="UNAVAILABLE", retryable=True)


@scenario()
async def keyless_record(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.cluster.create_topic(case.name, 1, 1, "--compact")
    producer = await driver.open("producer", topic, linger_ms=50)
    request = await driver.send(producer, [record("a", "k"), record("keyless"), record("b", "")])
    first, keyless, last = (await request.ok())["results"]
    is_error("a keyless record", keyless.get("error"), code="INVALID_ARGUMENT", reason="KEY_REQUIRED", retryable=False)
    same("the offsets of the others", [first.get("offset"), last.get("offset")], [0, 1])
    await driver.call("close", name=producer)
    is_error("a get", await driver.error("kv_get", topic=topic, key=b64("k")), reason="KEY_INDEX_DISABLED")
