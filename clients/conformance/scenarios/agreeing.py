"""All libraries take the same addresses, variables and modes, and have the same ways to write and read."""

import signal
import time
from pathlib import Path
from typing import Any

import machine
from caller import ENDLESS_MS, Files, first_error
from case import Case
from checks import PATIENCE_MS, all_of, is_error, require, same, until
from member import Member
from records import numbered, place, record, values

from .registry import scenario

INVALID = {"code": "INVALID_ARGUMENT", "retryable": False}
HOUR_MS = 3_600_000
DAMAGED = b"<a damaged value>"


@scenario(cluster="secure")
async def environment(case: Case) -> None:
    cluster, topic = case.cluster, await case.topic(replicas=1)
    token = await cluster.token(case.name, f"--produce={topic}")
    files = Files(case, token_file=token)
    variables = {
        "KELDA_SERVER": ", ".join(f"https://{address}" for address in cluster.addresses),
        "KELDA_CA_FILE": files.options["ca_file"],
        "KELDA_TOKEN_FILE": files.options["token_file"],
    }
    driver = await case.driver(None, variables={**variables, "KELDA_TOKEN": ""})
    await driver.call("connect", from_env=True, timeout_ms=PATIENCE_MS)
    await driver.deliver(await driver.open("producer", topic), [record("allowed")])

    driver = await case.driver(None, variables={**variables, "KELDA_TOKEN": token})
    error = await driver.error("connect", from_env=True)
    is_error("two tokens", error, **INVALID)
    require("KELDA_TOKEN_FILE" in error["message"] and token not in error["message"], f"the message of {error}")
    error = await first_error(driver, topic, cluster.addresses, PATIENCE_MS, ca_file=files.options["ca_file"])
    is_error("the constructor that reads no variables", error, reason="CREDENTIALS_MISSING")


@scenario(cluster="secure")
async def home_in_variables(case: Case) -> None:
    """No shell expands a file of variables, such as that of systemd."""
    cluster, topic = case.cluster, await case.topic(replicas=1)
    paths = Files(case, token_file=await cluster.token(case.name, f"--produce={topic}")).paths
    ca, token = paths["ca_file"], paths["token_file"]
    variables = {"HOME": str(ca.parent), "KELDA_SERVER": cluster.addresses[0]}
    for ca_home, token_home in ("~", "$HOME"), ("${HOME}", "~/"):
        files = {"KELDA_CA_FILE": f"{ca_home}/{ca.name}", "KELDA_TOKEN_FILE": f"{token_home}/{token.name}"}
        driver = await case.driver(None, variables=variables | files)
        await driver.call("connect", from_env=True, timeout_ms=PATIENCE_MS)
        await driver.call("append", topic=topic, records=[record("allowed")])
    driver = await case.driver(None, variables=variables | {"KELDA_CA_FILE": f"~{ca.name}"})
    is_error("the home of another user", await driver.error("connect", from_env=True), **INVALID)


@scenario(cluster="secure")
async def addresses(case: Case) -> None:
    (first, second, _), driver = case.cluster.addresses, await case.driver(None)
    for servers in ([f"ftp://{first}"], ["http://127.0.0.1"], [f"https://{first}", f"http://{second}"]):
        is_error(f"the addresses {servers}", await driver.error("connect", servers=servers), **INVALID)
    error = await driver.error("connect", servers=[f"http://{first}"], ca_file=str(case.cluster.ca_file))
    is_error("a plain address with TLS", error, **INVALID)
    error = await first_error(driver, "any", [f"http://{first}/"], PATIENCE_MS)
    is_error("a plain address of a secure node", error, reason="TLS_REQUIRED")

    # The system does not know the CA of the cluster.
    error = await first_error(await case.driver(None), "any", [f"https://{first}/", second], ENDLESS_MS)
    is_error("https:// without a CA file", error, code="UNAVAILABLE", retryable=False)


@scenario()
async def mode_spellings(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.topic(replicas=1)
    await case.cluster.produce(topic, ["any"])

    async def mode_of(spelling: str) -> Any:
        member = Member(driver, topic, spelling, group=driver.name(topic))
        await member.until_jobs(1)
        await member.close()
        return (await case.cluster.group(member.group))["group"]["mode"]

    modes = await all_of(*map(mode_of, ["queue_by_key", "queue-by-key", "GROUP_MODE_QUEUE_BY_KEY", "Log"]))
    same("modes of the consumer groups", modes, ["queue_by_key"] * 3 + ["log"])
    is_error("an unknown mode", await Member(driver, topic, "queue-by").request.error(), **INVALID)


@scenario()
async def scheduling(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.cluster.create_topic(case.name, 1, 1, "--retention=10h")
    producer, start_ms = await driver.open("producer", topic, linger_ms=200), int(time.time() * 1000)
    records = [
        record("at once"),
        record("too far", deliver_at_ms=start_ms + 11 * HOUR_MS),
        record("at a time", deliver_at_ms=start_ms + HOUR_MS),
        record("too late", delay_ms=11 * HOUR_MS),
        record("delayed", delay_ms=2 * HOUR_MS),
        record("last"),
    ]
    results = (await (await driver.send(producer, records)).ok())["results"]
    codes = [(result.get("error") or {}).get("code") for result in results]
    same("codes of the records", codes, [None, "INVALID_ARGUMENT", None, "INVALID_ARGUMENT", None, None])
    # A library may report a record that it has refused at its close.
    await driver.ask("close", name=producer).answer()
    stored = await case.cluster.consume(topic)
    same("records in the log", values(stored), ["at once", "at a time", "delayed", "last"])
    same("the time of a record", stored[1]["deliver_at_ms"], start_ms + HOUR_MS)
    sent_ms = stored[2]["deliver_at_ms"] - 2 * HOUR_MS
    require(
        start_ms <= sent_ms <= time.time() * 1000 + 1, f"the delay counts from {sent_ms - start_ms} ms after the send"
    )


@scenario()
async def append(case: Case) -> None:
    topic, proxy = await case.topic(partitions=3, replicas=1), await case.proxy()
    driver, records = await case.driver(proxy.addresses), [record(text, key=text) for text in numbered(0, 12)]
    first = await driver.call("append", topic=topic, records=records, idempotency_key="first")
    again = await driver.call("append", topic=topic, records=records, idempotency_key="first")
    same("the result of a repeat", again, {"results": first["results"], "duplicate": True})
    stored = await case.cluster.consume(topic)
    same("places of the records", {it["key"]: place(it) for it in stored}, places(records, first["results"]))
    same("records in the log", len(stored), len(records))
    error = await driver.error("append", topic=topic, records=records[:1], idempotency_key="first")
    is_error("a key with other records", error, reason="IDEMPOTENCY_KEY_REUSED")

    async def error_of(text: str, **options: object) -> Any:
        return await driver.error("append", topic=topic, records=[record(text)], **options)

    is_error("an empty key", await error_of("wrong", idempotency_key=""), **INVALID)
    is_error("an offset without a partition", await error_of("wrong", expected_offset=0), **INVALID)
    error = await error_of("wrong", partition=0, expected_offset=0)
    is_error("an offset that is taken", error, reason="EXPECTED_OFFSET_MISMATCH")
    end = sum(it["partition"] == 0 for it in stored)
    answer = await driver.call("append", topic=topic, records=[record("next")], partition=0, expected_offset=end)
    same("the result at the end", answer, {"results": [{"partition": 0, "offset": end}], "duplicate": False})

    async def is_stored() -> bool:
        return "unanswered" in values(await case.cluster.consume(topic))

    # The repeat of an append that is stored must not fail at its own record.
    proxy.drop_answers_after("unanswered")
    options = {"partition": 0, "expected_offset": end + 1, "idempotency_key": "second"}
    request = driver.ask("append", topic=topic, records=[record("unanswered")], **options)
    await until("the record is stored", is_stored)
    proxy.cut()
    proxy.restore()
    same("the result after a lost answer", [place(it) for it in (await request.ok())["results"]], [(0, end + 1)])
    same("records in the log", len(await case.cluster.consume(topic)), len(records) + 2)


def places(records: list[Any], results: list[Any]) -> dict[str, Any]:
    return {it["key"]: place(results[at]) for at, it in enumerate(records)}


async def start_damaged_broker(case: Case) -> str:
    """Returns its address. The second of the three records of its topic is damaged."""
    kelda, port, directory = case.run.kelda, machine.free_port(), case.run.path("damaged")
    server = f"--server=127.0.0.1:{port}"

    async def run(*arguments: str, stdin: bytes = b"") -> None:
        code, _, errors = await machine.run(kelda, *arguments, server, f"--timeout={PATIENCE_MS}ms", stdin=stdin)
        require(code == 0, f"kelda {' '.join(arguments)}: {errors}")

    async def is_healthy() -> bool:
        return bool((await machine.run(kelda, "cluster", "health", server))[0] == 0)

    async def start() -> Any:
        options = f"--port={port}", f"--data-dir={directory}", "--workers=1", "--free-floor-bytes=1MiB"
        with directory.with_suffix(".log").open("ab") as log:
            process = await machine.spawn(kelda, "dev", *options, stdout=log, stderr=log)
        case.party.cleanup.push_async_callback(machine.end, process)
        await until("the broker is healthy", is_healthy)
        return process

    process = await start()
    await run("topic", "create", "orders")
    for value in (b"before", DAMAGED, b"after"):
        await run("produce", "orders", stdin=value + b"\n")
    machine.send_signal(process, signal.SIGTERM)
    await until("the broker stops", lambda: process.returncode is not None)
    require(sum(map(damage, directory.glob("volume-*"))), "no volume has the record")
    await start()
    return f"127.0.0.1:{port}"


def damage(volume: Path) -> int:
    content = volume.read_bytes()
    volume.write_bytes(content.replace(DAMAGED, DAMAGED.upper()))
    return content.count(DAMAGED)


@scenario(cluster=None)
async def damaged_records(case: Case) -> None:
    driver = await case.driver([await case.party.once("broker", lambda: start_damaged_broker(case))])
    strict = await driver.read_all("orders", skip_gaps=True)
    is_error("a reader that skips only deleted records", strict.get("error"), reason="CORRUPT_DATA")
    same("its records", values(strict["records"]), ["before"])
    told = await driver.read_all("orders", skip_gaps=True, skip_damaged=True)
    same("gaps of a listener", told.get("gaps"), [{"partition": 0, "from_offset": 1, "to_offset": 2}])
    same("records around the damage", values(await driver.records("orders", skip_damaged=True)), ["before", "after"])
    await until("the reader logs the gap", lambda: driver.logged("orders", "damaged"))
