"""Follows docs/run/from-kafka.md, and runs its commands word for word, while a producer writes to a real Kafka."""

import os
import re
import shlex
from pathlib import Path

from brokers import Kelda, read, start_kafka
from conformance import machine, require, same, until
from drivers import JAVA, KCAT, Load, numbers_of, until_read
from programs import ROOT, Program, install, java, output_of
from suites.tools import CLASSES, Tools

PARTITIONS = 3
PER_SECOND = 200
# Maven has Kafka's jars, but not its scripts. With `exec`, a signal reaches the JVM.
SCRIPTS = f"""
connect-mirror-maker.sh() {{ exec {shlex.join(java("connect", "org.apache.kafka.connect.mirror.MirrorMaker"))} "$@"; }}
kafka-consumer-groups.sh() {{ exec {shlex.join(java("kafka", CLASSES["consumer-groups"]))} "$@"; }}
"""


async def records(brokers: str) -> list[str]:
    """Sorted by partition, and in the order of each."""
    return sorted(await read(brokers, "orders", "%p %T %k %s"), key=lambda line: line.split()[0])


async def move(cluster: Kelda, old: str, variables: dict[str, str]) -> None:
    blocks = re.findall(r"(?s)```sh\n(.*?)```", (ROOT / "docs/run/from-kafka.md").read_text())
    start, show_position, compare, show_lag, reset = (("bash", "-c", SCRIPTS + block) for block in blocks)

    async def is_copied() -> bool:
        return (await machine.run(*compare, variables=variables))[0] == 0

    async def has_no_lag() -> bool:
        table = await output_of(*show_lag, variables=variables)
        return len(re.findall(r"orders +\d+ +\d+ +\d+ +0 ", table)) == PARTITIONS

    search, billing = [await KCAT.consumer(old, "orders", group) for group in ("search", "billing")]
    load = Load(await JAVA.producer(old, "orders"), billing, PER_SECOND)
    mirror = await Program("mirror", *start, variables=variables).start()

    await mirror.until("it has created the topic", lambda: cluster.json("topic", "list", "--prefix=orders"))
    await cluster.until_committed("search", PARTITIONS)
    await output_of(*show_position, variables=variables)
    await search.stop()
    search = await KCAT.consumer(cluster.brokers, "orders", "search")
    await until_read(search, load.end + PER_SECOND)

    await load.finish()
    await mirror.until("it has copied all records", is_copied)
    await until("billing has no lag", has_no_lag)

    await mirror.stop()
    await billing.stop()
    same("the copy", await records(cluster.brokers), await records(old))
    await output_of(*reset, variables=variables)
    billing = await KCAT.consumer(cluster.brokers, "orders", "billing")

    load = Load(await JAVA.producer(cluster.brokers, "orders"), billing, PER_SECOND, first=load.end)
    await until_read(billing, load.end + PER_SECOND)
    await load.finish()
    for consumer in search, billing:
        await until_read(consumer, load.end)
    same("the records that billing read", sorted(numbers_of(billing)), list(range(load.end)))
    require(numbers_of(search).count(0) == 1, "search began again at the first record")
    print(f"of {load.end} records, search read {len(search.lines()) - load.end} twice")


async def run(kelda: Path) -> None:
    install("java", "connect")
    old = await start_kafka()
    await Tools(old).expect(f"topics --create --topic orders --partitions {PARTITIONS} --config retention.ms=86400000")
    cluster = await Kelda(kelda).start()
    addresses = {"OLD": old, "NEW": cluster.brokers, "KELDA_SERVER": ",".join(cluster.addresses)}
    await move(cluster, old, addresses | {"PATH": f"{kelda.parent}:{os.environ['PATH']}"})
