"""Transactions, handlers that return outputs, and unique and repeating jobs."""

import asyncio
import re
from typing import Any

from caller import MODES, Files, grants
from case import Case
from checks import all_of, is_error, require, same, until
from cluster import lag
from member import Job, Member, hold
from records import numbered, place, record, value, values
from wire import b64, unb64

from .compacted import append
from .outlasting import warns
from .producing import WATCH_SECONDS
from .registry import scenario


def output(topic: str, text: str, **more: Any) -> Any:
    return record(text, topic=topic, **more)


def copy(job: Job, topic: str) -> None:
    job.finish(outputs=[output(topic, text, partition=0) for text in job.values])


async def stored(case: Case, topic: str) -> list[str]:
    return list(values(await case.cluster.consume(topic)))


async def caught_up(case: Case, member: Member) -> None:
    await member.until_jobs(1)
    await case.cluster.until_group(member.group, "all records are done", lambda it: lag(it) == 0)


@scenario()
async def transact(case: Case) -> None:
    driver, one, two = await case.common_driver(), await case.topic(1, 1), await case.topic(2, 1, "-two")
    # Together they exceed a batch.
    large = ["a" * 600_000, "b" * 600_000]
    outputs = [
        output(one, large[0]),
        output(two, "c", partition=1),
        output(one, large[1]),
        output(two, "d", partition=1),
    ]
    call = {"outputs": outputs, "topic": one, "idempotency_key": case.name}
    is_error(
        "a wrong end", await driver.error("transact", expected_offset=1, **call), reason="EXPECTED_OFFSET_MISMATCH"
    )
    for is_repeat in False, True:
        answer = await driver.call("transact", expected_offset=0, **call)
        same("receipts", list(map(place, answer["results"])), [(0, 0), (1, 0), (0, 1), (1, 1)])
        same("duplicate", answer["duplicate"], is_repeat)
    same("records", [await stored(case, one), await stored(case, two)], [large, ["c", "d"]])


@scenario()
async def transform(case: Case) -> None:
    """The answer to a transaction is lost while further handlers end."""
    topic, proxy = await case.topic(replicas=1), await case.proxy()
    driver, texts = await case.driver(proxy.addresses), numbered(0, 20)
    await case.cluster.produce(topic, texts)

    async def play(mode: str) -> None:
        results = await case.topic(1, 1, f"-results-{mode}")
        member = Member(driver, topic, mode, hold, transform=True, prefetch_records=100)
        await member.until_jobs(1)
        proxy.drop_answers_after(results)
        member.decide = lambda job: copy(job, results)
        copy(member.jobs[0], results)
        await until("the first output is stored", lambda: stored(case, results))
        await member.until_jobs(len(texts))
        proxy.cut()
        proxy.restore()
        await caught_up(case, member)
        await member.close()
        same(f"outputs in {mode}", await stored(case, results), texts)
        require(proxy.count(results) < len(texts), "the outputs did not share transactions")

    for mode in MODES:
        await play(mode)


@scenario()
async def refused_outputs(case: Case) -> None:
    driver, topic, texts = await case.common_driver(), await case.topic(replicas=1), numbered(0, 12)
    await case.cluster.produce(topic, texts)

    async def start(name: str, mode: str, **options: int) -> tuple[Member, str]:
        results = await case.topic(1, 1, f"-{name}")

        def decide(job: Job) -> None:
            job.finish(outputs=[output("missing" if it == "7" else results, it) for it in job.values if it != "2"])

        return Member(driver, topic, mode, decide, results, transform=True, **options), results

    for name, batch in ("single", {}), ("batch", {"batch_records": 4}):
        worker, results = await start(name, "queue", attempts_max=1, retry_delay_ms=0, **batch)
        await caught_up(case, worker)
        await worker.close()
        same("outputs of a queue", sorted(await stored(case, results)), sorted(set(texts) - {"2", "7"}))
        same("dead letters", await stored(case, f"{worker.group}.dlq"), ["7"])

    member, results = await start("log", "log")
    error = await member.request.error()
    require(error and "missing" in error["message"], f"the member did not end with the cause: {error}")
    same("outputs of a log", await stored(case, results), ["0", "1", "3", "4", "5", "6"])
    same("records that are left", lag(await case.cluster.group(member.group)), 5)


@scenario(cluster="secure", waits=True)
async def delayed_outputs(case: Case) -> None:
    """Outputs wait for a grant. Their input costs no attempt, and does not move."""
    cluster, topic, results = case.cluster, await case.topic(2, 1), await case.topic(1, 1, "-results")
    await all_of(*(cluster.produce(topic, [str(it)], partition=it) for it in (0, 1)))
    files = Files(case, token_file=await cluster.token(case.name, *grants(topic)))
    driver = await case.driver(cluster.addresses, None, **files.options)

    def join(mode: str) -> Member:
        return Member(driver, topic, mode, lambda job: copy(job, results), transform=True)

    members = [join(mode) for mode in MODES]
    await all_of(*(it.until_jobs(2) for it in members), warns(driver, "wait for their commit"))
    late = join("log")
    await members[0].until("a partition is revoked", lambda: members[0].callbacks["revoked"])
    await asyncio.sleep(WATCH_SECONDS)
    await cluster.run("auth", "grant", case.name, f"--produce={results}")
    await late.until("the partition has moved", lambda: late.callbacks["assigned"])
    await all_of(*(caught_up(case, it) for it in members))
    await all_of(*(it.close() for it in (*members, late)))
    same("runs of handlers", [len(it.jobs) for it in (*members, late)], [2, 2, 0])
    same("outputs", sorted(await stored(case, results)), ["0", "0", "1", "1"])


@scenario()
async def traced_outputs(case: Case) -> None:
    """The handlers share transactions, and each output continues the trace of its own input."""
    driver, topic = await case.common_driver(), await case.topic(replicas=1)

    def trace(digit: str, **more: str) -> list[dict[str, str]]:
        texts = {"traceparent": f"00-{digit * 32}-{digit * 16}-01", **more}
        return [{"key": key, "value": b64(text)} for key, text in texts.items()]

    inputs = {"a": trace("a", tracestate="vendor=1"), "b": trace("b"), "none": [], "own": trace("c", tracestate="v=2")}
    await append(case.cluster, topic, *(record(text, headers=headers) for text, headers in inputs.items()))
    span = "(?!0{16})[0-9a-f]{16}"
    expected = {
        "a": f"traceparent=00-a{{32}}-{span}-01 tracestate=vendor=1",
        "b": f"traceparent=00-b{{32}}-{span}-01",
        "none": "",
        "own": "traceparent=00-d{32}-d{16}-01",
    }

    async def play(mode: str, **options: int) -> None:
        results = await case.topic(1, 1, f"-results-{mode}")

        def decide(job: Job) -> None:
            if mode == "queue" and job.value == "a" and job.attempt == 1:
                job.finish("fail")
            else:
                job.finish(outputs=[output(results, job.value, headers=trace("d") if job.value == "own" else [])])

        member = Member(driver, topic, mode, decide, transform=True, **options)
        await caught_up(case, member)
        await member.close()
        outputs = await case.cluster.consume(results)
        same(f"outputs in {mode}", sorted(values(outputs)), sorted(expected))
        for it in outputs:
            text = " ".join(sorted(f"{header['key']}={unb64(header['value']).decode()}" for header in it["headers"]))
            require(re.fullmatch(expected[value(it)], text), f"the output of {value(it)} in {mode} has {text!r}")

    await all_of(play("log"), play("queue", retry_delay_ms=0))


@scenario()
async def traced_outputs_at_a_limit(case: Case) -> None:
    """An output that fits only without the trace of its input is stored without it."""
    driver, topic = await case.common_driver(), await case.topic(replicas=1)
    trace = [{"key": "traceparent", "value": b64(f"00-{'a' * 32}-{'a' * 16}-01")}]
    texts = {"record": ["r" * 970], "small": ["s"], "batch": ["b"] * 40, "excess": ["e" * 1001]}
    await append(case.cluster, topic, *(record(name, headers=trace) for name in texts))

    async def play(mode: str, **options: int) -> None:
        limits = "--record-bytes-max=1000", "--batch-bytes-max=2000"
        results = await case.cluster.create_topic(f"{topic}-results-{mode}", 1, 1, *limits)

        def decide(job: Job) -> None:
            job.finish(outputs=[output(results, text) for text in texts[job.value]])

        member = Member(driver, topic, mode, decide, transform=True, **options)
        if mode == "log":
            error = await member.request.error()
            require(error and "limit of 1000" in error["message"], f"the member did not end with the cause: {error}")
        else:
            await caught_up(case, member)
            await member.close()
            same("dead letters", await stored(case, f"{member.group}.dlq"), ["excess"])
        outputs = sorted((value(it)[0], len(it["headers"])) for it in await case.cluster.consume(results))
        same(f"outputs in {mode}, and their headers", outputs, [("b", 0)] * 40 + [("r", 0), ("s", 1)])

    await all_of(play("log"), play("queue", attempts_max=1, retry_delay_ms=0))


@scenario()
async def unique_and_repeating_jobs(case: Case) -> None:
    driver, topic = await case.common_driver(), await case.topic(replicas=1)
    await driver.call("create_group", group=topic, topic=topic, mode="queue")
    for key, added, offset in ("a", True, 0), ("b", True, 1), ("b", False, 1):
        answer = await driver.call("add_job", topic=topic, group=topic, name=key, records=[record(key)])
        same(f"the job {key}", answer, {"added": added, "offset": offset})
    same("jobs", await stored(case, topic), ["a", "b"])
    for kind, paused in ("put", [False]), ("pause", [True]), ("delete", []):
        answer = await driver.call("schedule", kind=kind, topic=topic, name="yearly", text="0 0 1 1 *")
        same(f"schedules after {kind}", answer["paused"], paused)
