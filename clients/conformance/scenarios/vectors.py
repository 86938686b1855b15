"""Vectors. make_vectors.py says where their expected values come from."""

import json
import re
from pathlib import Path

import wire
from checks import is_error, require, same
from records import contents, numbered, place, record, values
from wire import b64, field, unb64

from .registry import scenario

HERE = Path(__file__).resolve().parents[1]
CODES = """OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED
FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED""".split()


def load(name):
    return json.loads((HERE / f"vectors/{name}.json").read_text(encoding="utf-8"))


def status(code, *details):
    """An encoded google.rpc.Status. A detail is the name of a type and its bytes."""
    packed = (field(3, field(1, f"type.googleapis.com/google.rpc.{name}") + field(2, data)) for name, data in details)
    return field(1, CODES.index(code)) + field(2, "it went wrong") + b"".join(packed)


def error_info(reason, **metadata):
    entries = (field(3, field(1, key) + field(2, text)) for key, text in metadata.items())
    return "ErrorInfo", field(1, reason) + field(2, "kelda") + b"".join(entries)


async def check_unpacking(driver, vectors):
    for vector in vectors:
        what, answer = f"unpack of '{vector['name']}'", await driver.ask("unpack", batch=vector["batch"]).answer()
        if "records" in vector:
            require(answer.get("ok"), f"{what}: {answer.get('error')}")
            same(what, *contents(answer["ok"]["records"], vector["records"] * vector.get("times", 1)))
        else:
            is_error(what, answer.get("error"), code="DATA_LOSS", retryable=False)


async def check_packing(case, driver, compressions):
    """The broker judges each batch, and the command line reads it."""
    topic, records = await case.topic(), load("batches")[0]["records"]
    # These need several blocks in a frame of LZ4 or Zstandard.
    records += [record(f"{number:05} " * 500) for number in range(50)]
    for compression in compressions:
        batch = unb64((await driver.call("pack", records=records, compression=compression))["batch"])
        same(f"compression of a batch in {compression}", wire.fields(batch).get(1, 1), wire.COMPRESSIONS[compression])
        same(f"the broker's objection to a batch in {compression}", await case.cluster.append(topic, field(4, batch)), None)
    same("records in the log", *contents(await case.cluster.consume(topic), records * len(compressions)))


@scenario(cluster=None)
async def partitioner(case):
    driver = await case.common_driver()
    for vector in load("partitioner"):
        answer = await driver.call("partition", key=vector["key"], partitions=vector["partitions"])
        same(f"partition of {vector}", answer["partition"], vector["partition"])


@scenario()
async def batch_encoding(case):
    driver = await case.common_driver()
    await check_unpacking(driver, load("batches"))
    await check_packing(case, driver, ["none"])

    # The reader must use the check that `unpack` has shown.
    topic, proxy = await case.topic(replicas=1, suffix="-damaged"), await case.proxy(frames=True)
    await case.cluster.produce(topic, ["pay 100"])
    proxy.damage = b"pay 100", b"pay 900"
    answer = await (await case.driver(proxy.addresses)).read_all(topic)
    same("records of a batch that was damaged on its way", values(answer["records"]), [])
    is_error("a reader of that batch", answer.get("error"), code="DATA_LOSS")


@scenario()
async def compression(case):
    driver = await case.common_driver()
    await check_unpacking(driver, load("compression"))
    await check_packing(case, driver, ["lz4", "zstd", "gzip"])


@scenario(cluster=None)
async def error_decoding(case):
    driver, vectors = await case.common_driver(), load("errors")
    documented = re.findall(
        r"^\| ([A-Z_]+) \| ([A-Z_]+) \| (yes|no) \|", (HERE / "../../docs/reference/errors.md").read_text("utf-8"), re.M
    )
    require(len(documented) > 40, "the table of docs/reference/errors.md was not found")
    for reason, code, retry in documented:
        error = {"code": code, "reason": reason, "retryable": retry == "yes"}
        vectors.append({"name": reason, "status": b64(status(code, error_info(reason))), "error": error})
    for vector in vectors:
        error, expected = await driver.call("decode_error", status=vector["status"]), vector["error"]
        for name in ("code", "reason", "metadata", "retry_after_ms"):
            same(f"{name} of '{vector['name']}'", error.get(name) or None, expected.get(name))
        same(f"retryable of '{vector['name']}'", error.get("retryable"), expected["retryable"])
        require(expected.get("message", "") in error["message"], f"the message of '{vector['name']}' is lost: {error}")


@scenario()
async def trace_headers(case):
    driver, topic, vectors = await case.common_driver(), await case.topic(), load("traces")
    producer = await driver.open("producer", topic)
    for vector in vectors:
        headers = [{"key": key, "value": b64(text)} for key, text in vector["headers"]]
        context = {"traceparent": vector["current"]} if vector["current"] else {}
        await driver.deliver(producer, [record(vector["name"], headers=headers)], **context)
    await driver.call("close", name=producer)
    stored = await case.cluster.consume(topic)
    same("records in the log", values(stored), [vector["name"] for vector in vectors])
    for vector, it in zip(vectors, stored):
        headers = sorted(f"{header['key']}={unb64(header['value']).decode()}" for header in it["headers"])
        require(re.fullmatch(vector["stored"], " ".join(headers)), f"{vector['name']}: {headers}, expected {vector['stored']}")


@scenario()
async def resume_tokens(case):
    driver, vectors = await case.common_driver(), load("positions")
    for vector in vectors["good"]:
        same("parsed position", await driver.call("parse_position", position=vector["position"]), vector)
    for text in vectors["bad"]:
        is_error(f"position {text!r}", await driver.error("parse_position", position=text), code="INVALID_ARGUMENT")

    async def prepare():
        topic = await case.cluster.create_topic(case.party.name, 3)
        for partition in (0, 2):
            await case.cluster.produce(topic, numbered(0, 20), partition=partition)
        return topic, (await case.cluster.describe(topic))["id"], {}

    topic, topic_id, saved = await case.party.once("topic", prepare)
    reader = await driver.open("reader", topic)
    # Each language stops at another record, in the middle of a batch.
    first = await driver.read(reader, 23 + list(case.run.drivers).index(case.language) % 10)
    await driver.call("close", name=reader)
    taken = [place(it) for it in first["records"]]
    offsets = ",".join(f"{partition}={sum(it[0] == partition for it in taken)}" for partition in range(3))
    same("position", first["position"], f"{topic_id}:{offsets}")
    saved[case.language] = first["position"], taken
    await case.together(lambda: case.cluster.produce(topic, ["later"], partition=1))
    everything = [place(it) for it in await case.cluster.consume(topic)]
    for language, (position, taken) in saved.items():
        rest = [place(it) for it in await driver.records(topic, position=position)]
        same(f"records before and after the position of {language}", sorted(taken + rest), everything)
    answer = await driver.read_all(topic, position=f"{topic_id + 1000}:{offsets}")
    is_error("the position of another topic", answer.get("error"), reason="TOPIC_REPLACED", retryable=False)
