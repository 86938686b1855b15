"""A program on librdkafka copies each record exactly once, while it and each of the nodes are killed."""

from pathlib import Path

from brokers import Kelda, read
from conformance import NODES, machine, same
from programs import HERE, TARGET, Program, install

RECORDS_IN_A_ROUND = 400


async def until_progress(copier: Program) -> None:
    goal = len(copier.lines()) + 5
    await copier.until("it ends some transactions", lambda: len(copier.lines()) >= goal)


async def run(kelda: Path) -> None:
    install("python")
    cluster = await Kelda(kelda).start()
    for topic in "inputs", "outputs":
        await cluster.create_topic(topic, 3)
    copier = Program("copier", TARGET / "python/bin/python", "-B", HERE / "python/copy_once.py", cluster.brokers)
    values: list[str] = []

    async def feed() -> None:
        new = [str(len(values) + it) for it in range(RECORDS_IN_A_ROUND)]
        values.extend(new)
        await cluster.produce("inputs", [f"{it}\t{it}" for it in new], partition=None)

    async def is_copied() -> bool:
        return len(await read(cluster.brokers, "outputs")) >= len(values)

    for node in NODES:
        await feed()
        await until_progress(await copier.start())
        await cluster.kill(node)
        await cluster.heal()
        await copier.until("it has outlasted the node", is_copied)
        await machine.end(copier.process)
        await feed()
        await until_progress(await copier.start())
        await machine.end(copier.process)
    await copier.start()
    await copier.until("it has copied all", is_copied)
    await cluster.until_caught_up("copy")
    same("the outputs", sorted(await read(cluster.brokers, "outputs")), sorted(values))
