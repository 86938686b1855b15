"""TLS, client certificates, tokens and grants."""

import asyncio
import time
from collections.abc import Awaitable, Callable

from caller import (
    DENIED,
    ENDLESS_MS,
    REREAD_SECONDS,
    Files,
    Streams,
    first_error,
    foreign_secrets,
    grants,
    nothing_opens,
    send_error,
)
from case import Case
from checks import Failure, all_of, cancel, is_error, require, same, until
from member import Member, hold
from proxy import DOWN
from records import numbered, record, values
from secure import Impostor

from .producing import until_stored
from .registry import scenario

REVOKED = {"code": "UNAUTHENTICATED", "reason": "CREDENTIALS_REVOKED", "retryable": False}
# A broker ends a stream within this time.
ENDING_SECONDS = 5

Issue = Callable[[int], Awaitable[dict[str, str]]]


async def check_log(case: Case, streams: Streams) -> None:
    same("records in the log", values(await case.cluster.consume(streams.topic)), numbered(0, streams.count))


async def outlive(case: Case, principal: str, issue: Issue, renewed: dict[str, str]) -> tuple[Streams, Files]:
    """Opens streams with credentials that `issue` makes for some seconds, and carries records past their expiry."""
    files = Files(case, **renewed)
    driver = await case.driver(case.cluster.addresses, ENDLESS_MS, **files.options)
    # On a busy machine, they may expire before the streams are open.
    for seconds in (10, 25, 75):
        topic = await case.topic(suffix=f"-{seconds}")
        await case.cluster.run("auth", "grant", principal, *grants(topic))
        # The first call of a driver can take many seconds.
        await driver.records(topic)
        # A certificate has whole seconds.
        earliest = time.monotonic() + seconds - 1
        files.write(**await issue(seconds))
        latest = time.monotonic() + seconds
        await asyncio.sleep(REREAD_SECONDS)
        opening = asyncio.ensure_future(Streams(driver, topic).open())
        await asyncio.wait([opening], timeout=earliest - time.monotonic())
        files.write(**renewed)
        if opening.done() and time.monotonic() < earliest:
            streams = opening.result()
            await streams.carry_records_until(latest + ENDING_SECONDS)
            await check_log(case, streams)
            return streams, files
        await cancel([opening])
    raise Failure("the streams did not open before the credentials expired")


async def refuse_impostors(case: Case, impostors: list[Impostor]) -> None:
    servers, files = [await it.start(case.cleanup) for it in impostors], Files(case, token_file="secret")
    # A new driver on a busy machine may need more time than this to try both.
    for timeout_ms in (3000, 12_000, 48_000):
        error = await first_error(await case.driver(None), "any", servers, timeout_ms, **files.options)
        if all(it.is_tried for it in impostors):
            break
    require(all(it.is_tried for it in impostors), f"the client has not tried both impostors: {error}")
    same("bytes that reached an unknown CA and a wrong name", [it.received for it in impostors], [b"", b""])


@scenario(cluster="secure")
async def tls(case: Case) -> None:
    foreign = await foreign_secrets(case)
    await refuse_impostors(case, [Impostor(foreign, "127.0.0.1"), Impostor(case.cluster.secrets, "127.0.0.2")])

    plain = await case.driver(case.cluster.addresses, ENDLESS_MS)
    await nothing_opens(plain, "any", reason="TLS_REQUIRED", retryable=False)

    files, proxy, driver = Files(case), await case.proxy(), await case.driver(None)
    missing = {"code": "UNAUTHENTICATED", "reason": "CREDENTIALS_MISSING", "retryable": False}
    error = await first_error(driver, "any", proxy.addresses, ENDLESS_MS, **files.options)
    is_error("a client without credentials", error, **missing)

    # After a first connection, a wrong CA may be a step of a rotation, so the client waits.
    files.write(ca_file=(foreign / "ca.crt").read_text())
    await asyncio.sleep(REREAD_SECONDS)
    proxy.cut()
    call = driver.ask("get_topic", topic="any")
    await until("the call ends or warns", lambda: call.done or driver.logged("127.0.0.1"))
    require(not call.done, f"a call with a wrong CA did not wait: {call.message}")
    files.write(ca_file=case.cluster.ca_file.read_text())
    is_error("the call after the renewal of the CA", await call.error(), **missing)


@scenario(cluster="secure", slow=True)
async def certificate_renewal(case: Case) -> None:
    async def issue(seconds: int, name: str = case.name) -> dict[str, str]:
        return dict(await case.cluster.certificate(name, case.run.path("certificate"), f"--valid-for={seconds}s"))

    streams, files = await outlive(case, f"cert:{case.name}", issue, await issue(3600))
    driver, topic, stranger = streams.driver, streams.topic, await issue(3600, "stranger")

    # Half of a renewal: the last pair stays.
    files.write(cert_file=stranger["cert_file"])
    await streams.carry_records_until(time.monotonic() + REREAD_SECONDS)
    await driver.call("get_topic", topic=topic)
    await streams.close()

    # No error makes the client read the files now: the certificate that it has is still good.
    producer = await driver.open("producer", topic)
    await driver.deliver(producer, [record("before")])
    files.write(**stranger)
    error = await until("the client reads the files again", lambda: driver.error("get_topic", topic=topic))
    same("the principal of a new call", (error.get("metadata") or {}).get("principal"), "cert:stranger")
    # A stream keeps its connection, and so its principal.
    await driver.deliver(producer, [record("after")])


@scenario(cluster="secure", slow=True)
async def token_expiry_and_renewal(case: Case) -> None:
    async def issue(seconds: int) -> dict[str, str]:
        return {"token_file": await case.cluster.token(case.name, f"--expires-in={seconds}s")}

    expired, new = await issue(1), await issue(3600)
    streams, files = await outlive(case, case.name, issue, new)
    driver, topic = streams.driver, streams.topic
    await streams.close()

    # No error makes the client read the file now: the token that it has is still good.
    files.write(**expired)
    error = await until("the client reads the token file again", lambda: driver.error("get_topic", topic=topic))
    is_error(
        "a call with an expired token", error, code="UNAUTHENTICATED", reason="CREDENTIALS_EXPIRED", retryable=False
    )
    # The client has just read the expired token, so only UNAUTHENTICATED makes it look again.
    files.write(**new)
    await driver.call("get_topic", topic=topic)
    files.write(token_file="kelda_" + "0" * 64)
    await until("the client reads the token file again", lambda: driver.error("get_topic", topic=topic))
    await nothing_opens(driver, topic, reason="CREDENTIALS_INVALID", retryable=False)
    files.write(**new)
    same(
        "records of a stream that opens just after the renewal",
        values(await driver.records(topic)),
        numbered(0, streams.count),
    )


@scenario(cluster="secure")
async def token_revocation(case: Case) -> None:
    topic = await case.topic()
    old, new = [await case.cluster.token(case.name, *grants(topic)) for _ in range(2)]
    files = Files(case, token_file=old)
    driver = await case.driver(case.cluster.addresses, ENDLESS_MS, **files.options)
    streams = await Streams(driver, topic).open()

    # These handlers run while their streams end, and must not run again.
    for member in streams.members:
        member.decide = hold
    streams.count += 1
    await driver.deliver(streams.producer, [record(numbered(0, streams.count)[-1])])
    await all_of(driver.read(streams.reader, 1), *(member.until_jobs(streams.count) for member in streams.members))
    files.write(token_file=new)
    await case.cluster.revoke(old)
    for member in streams.members:
        member.release()
    await streams.carry_records_until(time.monotonic() + ENDING_SECONDS)
    await check_log(case, streams)

    await case.cluster.revoke(new)
    await streams.reading_ends(**REVOKED)
    await streams.producing_ends(**REVOKED)
    shown = driver.log.read_text(errors="replace") + str([member.request.message for member in streams.members])
    require(old not in shown and new not in shown, "the log or an error has a token")


@scenario(cluster="secure")
async def permission_denied(case: Case) -> None:
    inbox, outbox = await all_of(case.topic(suffix="-in"), case.topic(suffix="-out"))
    files = Files(case, token_file=await case.cluster.token(case.name, f"--consume={inbox}", f"--produce={outbox}"))
    driver = await case.driver(case.cluster.addresses, ENDLESS_MS, **files.options)
    producer = await driver.open("producer", outbox)
    await case.cluster.produce(inbox, ["public"])
    is_error("delete_topic", await driver.error("delete_topic", topic=inbox), **DENIED)
    is_error(
        "a member without a grant on its consumer group", await Member(driver, inbox, "log").request.error(), **DENIED
    )
    await nothing_opens(driver, f"{case.name}-other", **DENIED)
    same("records of a reader that may only consume", values(await driver.records(inbox)), ["public"])
    await driver.deliver(producer, [record("allowed")])
    same("records of a producer that may only produce", values(await case.cluster.consume(outbox)), ["allowed"])


@scenario(cluster="secure")
async def removed_grant(case: Case) -> None:
    topic, other = await all_of(case.topic(), case.topic(suffix="-other"))
    files = Files(case, token_file=await case.cluster.token(case.name, *grants(topic), f"--produce={other}"))
    driver = await case.driver(case.cluster.addresses, ENDLESS_MS, **files.options)
    streams, bystander = await Streams(driver, topic).open(), await driver.open("producer", other)
    await case.cluster.run("auth", "revoke", case.name, f"--consume={topic}")
    await streams.reading_ends(**DENIED)
    await driver.deliver(streams.producer, [record("allowed")])
    await case.cluster.run("auth", "revoke", case.name, f"--produce={topic}")
    await streams.producing_ends(**DENIED)
    await driver.deliver(bystander, [record("allowed")])


@scenario(cluster="secure")
async def refused_repeat_of_a_stored_batch(case: Case) -> None:
    cluster, topic, proxy = case.cluster, await case.topic(replicas=1), await case.proxy()
    files = Files(case, token_file=await cluster.token(case.name, f"--produce={topic}"))
    driver, direct = await all_of(
        case.driver(proxy.addresses[:1], ENDLESS_MS, **files.options),
        case.driver(cluster.addresses[:1], ENDLESS_MS, **files.options),
    )
    producer, witness = await driver.open("producer", topic), await direct.open("producer", topic)
    await driver.deliver(producer, [record("open")])
    proxy.dropping = {DOWN}
    sending = await driver.send(producer, [record("stored")])
    await until_stored(cluster, topic, 2)
    proxy.block()
    await cluster.run("auth", "revoke", case.name, f"--produce={topic}")
    await until("the node knows it", lambda: send_error(direct, witness))
    proxy.restore()
    stored, refused = (await sending.ok())["results"][0].get("error"), await send_error(driver, producer)
    for what, error, outcome in ("the stored record", stored, "unknown"), ("the next one", refused, None):
        is_error(what, error, **DENIED)
        same(f"the outcome of {what}", (error.get("metadata") or {}).get("outcome"), outcome)
