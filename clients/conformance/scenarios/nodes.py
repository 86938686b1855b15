"""Nodes fail under a producer, a reader and a member."""

import asyncio

from checks import PATIENCE_MS, all_of, same, until
from cluster import NAMES, NODES, lag
from member import Member
from records import place, record, value

from .basics import check_acks
from .producing import until_stored
from .registry import scenario


class Load:
    """Sends a few records five times a second, without waiting for results."""

    def __init__(self, driver, producer):
        self.driver, self.producer = driver, producer
        self.records, self.requests, self.stopped = [], [], False

    async def run(self):
        while not self.stopped:
            if sum(not request.done for request in self.requests) < 20:
                records = [record(f"load {len(self.records) + number}.", key=str(number)) for number in range(4)]
                self.records += records
                self.requests.append(await self.driver.send(self.producer, records))
            await asyncio.sleep(0.2)

    async def goes_on(self):
        """Waits for the acks of records that are not sent yet."""
        index = len(self.requests) + 1
        await all_of(*(request.acks() for request in self.requests))
        await until("the load goes on", lambda: len(self.requests) > index)
        await self.requests[index].acks()


async def lead(cluster, topic, node):
    node_id = next(it["id"] for it in await cluster.json("cluster", "nodes") if it["name"] == NAMES[node])

    async def leads():
        if (await cluster.describe(topic))["partitions"][0]["leader_id"] == node_id:
            return True
        await cluster.run("cluster", "transfer", topic, 0, NAMES[node])
        return False

    await until(f"{NAMES[node]} leads {topic}", leads)


async def ride_through(case, victim, fault, heal=False):
    """When the fault comes, the victim leads the partition, has all streams of the client, and owes acks of stored records."""
    cluster, topic, proxy = case.cluster, await case.topic(), await case.proxy()
    proxy.refused = set(NODES) - {victim}
    driver = await case.driver(proxy.addresses)
    load = Load(driver, await driver.open("producer", topic, delivery_timeout_ms=2 * PATIENCE_MS))
    reader, member = await driver.open("reader", topic, follow=True), Member(driver, topic, "log")
    load.records.append(record("first"))
    load.requests.append(await driver.send(load.producer, load.records[:]))
    read = (await driver.read(reader, 1))["records"]
    await member.until_jobs(1)
    # No load runs while a slower language starts.
    await case.together(lambda: asyncio.sleep(0))

    async def direct():
        await case.together(lambda: all_of(*(lead(cluster, f"{case.party.name}-{it}", victim) for it in case.party.present)))
        await load.goes_on()
        proxy.drop_answers_after(f"load {len(load.records)}.")
        await until_stored(cluster, topic, len(load.records) + 1)
        await case.together(fault)
        proxy.restore()
        if heal:
            await case.together(cluster.heal)
        await load.goes_on()
        load.stopped = True

    await all_of(load.run(), direct())
    results = [result for request in load.requests for result in await request.acks()]
    stored = await cluster.consume(topic)
    check_acks(stored, load.records, results)
    read += (await driver.read(reader, len(stored) - 1))["records"]
    same("records of the reader", [(place(it), value(it)) for it in read], [(place(it), value(it)) for it in stored])
    await member.until("the member has the last record", lambda: value(stored[-1]) in member.values)
    # Delivery is at least once.
    same("records of the member", list(dict.fromkeys(member.values)), [value(it) for it in stored])
    await cluster.until_group(member.group, "the member has committed", lambda it: lag(it) == 0)


@scenario(cluster="doomed")
async def leader_killed(case):
    await ride_through(case, 0, lambda: case.cluster.kill(0))


@scenario(cluster="doomed")
async def leader_frozen(case):
    async def freeze():
        case.cluster.freeze(1)

    await ride_through(case, 1, freeze)


@scenario(cluster="doomed")
async def all_nodes_restarted(case):
    await ride_through(case, 2, lambda: case.cluster.kill(*NODES), heal=True)
