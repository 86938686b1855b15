"""A library makes progress behind nginx and HAProxy, and names them where it cannot."""

import asyncio
from typing import Any

import machine
from caller import MODES, first_error, send_error
from case import Case
from checks import all_of, require, same, until
from driver import Driver
from member import Member
from records import record, values
from reverse_proxy import HaProxy, Nginx, NginxWithoutHttp2, ReverseProxy

from .keys import events, put
from .registry import scenario
from .slow_links import PRODUCER_DEFAULTS, noise

BULK_BYTES = 12_000_000
TIMEOUT_SECONDS = 4
# A library may try a call that cannot pass until its timeout.
GIVE_UP_MS = 15_000


async def behind(case: Case, kind: type[ReverseProxy], ports: list[int], timeout: int | None = None) -> ReverseProxy:
    proxy = await kind(case.run.path(kind.program), ports, timeout).start()
    case.cleanup.push_async_callback(proxy.close)
    return proxy


async def carries_bulk(case: Case, kind: type[ReverseProxy]) -> ReverseProxy:
    proxy, topic = await behind(case, kind, case.cluster.ports), await case.topic(replicas=1)
    driver, texts = await case.driver(proxy.addresses, timeout_ms=None), noise(BULK_BYTES)
    producer = await driver.open("producer", topic, **PRODUCER_DEFAULTS)
    request = await driver.send(producer, list(map(record, texts)))
    await proxy.reload()
    same("offsets", [it["offset"] for it in await request.acks()], list(range(len(texts))))
    await driver.call("close", name=producer)
    same("records of a reader", values(await driver.records(topic)), texts)
    return proxy


async def outlasts_cuts(case: Case, kind: type[ReverseProxy]) -> None:
    proxy = await behind(case, kind, case.cluster.ports, TIMEOUT_SECONDS)
    driver = await case.driver(proxy.addresses, timeout_ms=None)
    topic = await case.cluster.create_topic(case.name, 1, 1, "--key-index")
    producer = await driver.open("producer", topic, **PRODUCER_DEFAULTS)
    reader, watch = await driver.open("reader", topic, follow=True), await driver.open("watch", topic, prefix="")
    members = [Member(driver, topic, mode, session_timeout_ms=None) for mode in MODES]
    same("the first event of the watch", await events(driver, watch, 1), ["current"])

    async def carry(moment: str) -> None:
        sent, written = f"sent {moment}", f"put {moment}"
        await driver.deliver(producer, [record(sent, sent)])
        await put(driver, topic, written, written)
        same("records of the reader", values((await driver.read(reader, 2))["records"]), [sent, written])
        same("events of the watch", await events(driver, watch, 2), [f"{sent}={sent}", f"{written}={written}"])
        for member in members:
            await member.until(f"{member.group} has {moment}", lambda it=member: {sent, written} <= set(it.values))

    await carry("at first")
    # The proxy has cut each idle stream twice by then.
    await asyncio.sleep(2.5 * TIMEOUT_SECONDS)
    await until("a timeout has cut a stream", lambda: proxy.count(*proxy.timed_out))
    await carry("after a pause")
    await proxy.reload()
    await carry("during a reload")
    # The old workers have cut all their streams by then.
    await asyncio.sleep(TIMEOUT_SECONDS + 1)
    await carry("after a reload")
    await all_of(*(it.close() for it in members), driver.call("close", name=producer))


def names(what: str, error: Any, *words: str) -> None:
    require(error and all(it in error["message"] for it in words), f"{what}: {error}, expected an error with {words}")


@scenario()
async def bulk_behind_nginx(case: Case) -> None:
    proxy = await carries_bulk(case, Nginx)
    require(proxy.count("too large"), "nginx has cut no stream")


@scenario()
async def bulk_behind_haproxy(case: Case) -> None:
    await carries_bulk(case, HaProxy)


@scenario(waits=True)
async def cuts_of_nginx(case: Case) -> None:
    await outlasts_cuts(case, Nginx)


@scenario(waits=True)
async def cuts_of_haproxy(case: Case) -> None:
    await outlasts_cuts(case, HaProxy)


@scenario(waits=True)
async def errors_of_nginx(case: Case) -> None:
    topic, ports = await case.topic(replicas=1), case.cluster.ports
    # The broker takes this record, but with its request it exceeds the 1 MiB of nginx.
    (large,) = noise(1_048_560, 1_048_560)

    async def too_large() -> None:
        driver: Driver = await case.driver((await behind(case, Nginx, ports)).addresses, GIVE_UP_MS)
        producer = await driver.open("producer", topic, delivery_timeout_ms=GIVE_UP_MS)
        errors = send_error(driver, producer, large), driver.error("append", topic=topic, records=[record(large)])
        for what, error in zip(("a large record", "a large append"), await all_of(*errors), strict=True):
            names(what, error, "proxy", "client_max_body_size")
        same("the error of the next record", await send_error(driver, producer, "small"), None)
        same("records in the log", values(await case.cluster.consume(topic)), ["small"])

    async def no_call_passes(what: str, kind: type[ReverseProxy], target_ports: list[int]) -> None:
        proxy, driver = await all_of(behind(case, kind, target_ports), case.driver(None))
        names(what, await first_error(driver, topic, proxy.addresses, GIVE_UP_MS), "proxy")

    await all_of(
        too_large(),
        no_call_passes("nginx without a node", Nginx, [machine.free_port()]),
        no_call_passes("nginx without HTTP/2", NginxWithoutHttp2, ports),
    )
