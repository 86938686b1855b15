"""The counts of a Kafka Streams application are right after restarts of Kelda and of itself, with and without state."""

import shutil
from collections import Counter
from pathlib import Path

from brokers import Kelda, read
from conformance import machine, same
from programs import Program, install, java

WORDS = [f"word{number}" for number in range(30) for _ in range(number + 1)]


async def counts(cluster: Kelda, topic: str) -> Counter[str]:
    """The latest count of each word, summed over its windows."""
    found: Counter[str] = Counter()
    for key, count in dict(map(str.split, await read(cluster.brokers, topic, "%k %s"))).items():
        found[key.partition("@")[0]] += int(count)
    return found


async def feed(cluster: Kelda) -> None:
    await cluster.produce("words", [f"{key}\t{word}" for key, word in enumerate(WORDS)], partition=None)


async def count_again(cluster: Kelda, application: Program, rounds: int) -> None:
    await feed(cluster)
    expected = Counter(WORDS * rounds)

    async def has_counted() -> bool:
        return await counts(cluster, "totals") >= expected

    await application.until(f"it has counted round {rounds}", has_counted)
    # Without transactions, a crash before the commit may count a record twice, as on Kafka.
    await cluster.until_caught_up("count")
    for topic in "totals", "hours":
        same(f"the {topic} of round {rounds}", await counts(cluster, topic), expected)


async def run(kelda: Path, *, exactly_once: bool = False) -> None:
    install("streams")
    cluster = await Kelda(kelda).start()
    for topic in "words", "totals", "hours":
        await cluster.create_topic(topic, 2)
    arguments = cluster.brokers, "state", "exactly_once_v2" if exactly_once else "at_least_once"
    application = await Program("streams", *java("kafka", "Count", log="info"), *arguments).start()
    await count_again(cluster, application, 1)

    async def is_purged() -> bool:
        return not await read(cluster.brokers, "count-words-repartition")

    await application.until("it has deleted the repartitioned records", is_purged)
    await cluster.crash()
    await count_again(cluster, application, 2)

    await application.stop()
    await count_again(cluster, await application.start(), 3)

    # Only the changelogs in Kelda have the counts now.
    await machine.end(application.process)
    shutil.rmtree("state")
    await count_again(cluster, await application.start(), 4)

    if exactly_once:
        # These crashes do not wait for a commit.
        await feed(cluster)
        await machine.end(application.process)
        await count_again(cluster, await application.start(), 6)
        await feed(cluster)
        await cluster.crash()
        await count_again(cluster, application, 8)
