"""A run has a party for each scenario, and a party has a case for each language."""

import asyncio
import contextlib
import itertools

from checks import PATIENCE_MS, cancel
from cluster import Cluster
from driver import Driver
from proxy import Proxy
from secure import SecureCluster


class Shared:
    """Owns things that are made when they are first needed."""

    def __init__(self):
        self.made, self.cleanup = {}, contextlib.AsyncExitStack()

    async def once(self, key, make):
        if key not in self.made:
            self.made[key] = asyncio.ensure_future(make())
        return await asyncio.shield(self.made[key])

    async def close(self):
        await cancel(self.made.values())
        await self.cleanup.aclose()


class Run(Shared):
    def __init__(self, kelda, drivers, directory):
        super().__init__()
        self.kelda, self.drivers, self.directory = kelda, drivers, directory
        self.numbers = itertools.count(2)
        self.defaults = {language: {} for language in drivers}

    def path(self, name):
        return self.directory / f"{name}-{next(self.numbers)}"

    async def cluster(self, name):
        kind = SecureCluster if name == "secure" else Cluster
        return await self.once(name, lambda: kind(self.kelda, self.path(name)).start())

    async def start_driver(self, language, owner, variables=None):
        driver = await Driver(self.path(language)).start(self.drivers[language], variables)
        owner.cleanup.push_async_callback(driver.close)
        return driver


class Party(Shared):
    def __init__(self, run, name, cluster):
        super().__init__()
        self.run, self.name, self.cluster = run, name, cluster
        self.present, self.waiting = set(run.drivers), set()
        self.round, self.changed = 0, asyncio.Condition()

    async def leave(self, language):
        async with self.changed:
            self.present.discard(language)
            self.changed.notify_all()

    async def together(self, language, action):
        async with self.changed:
            mine = self.round
            self.waiting.add(language)
            await self.changed.wait_for(lambda: self.round > mine or self.waiting >= self.present)
            if self.round == mine:
                self.round, self.waiting = mine + 1, set()
                self.changed.notify_all()
        return await self.once(mine, action)


class Case(Shared):
    """One scenario in one language."""

    def __init__(self, party, language):
        super().__init__()
        self.party, self.run, self.cluster, self.language = party, party.run, party.cluster, language
        self.name, self.drivers = f"{party.name}-{language}", []

    async def together(self, action):
        """Waits for the other languages that have not failed, and then runs the action once for all."""
        return await self.party.together(self.language, action)

    async def topic(self, partitions=1, replicas=3, suffix=""):
        return await self.cluster.create_topic(self.name + suffix, partitions, replicas)

    async def proxy(self, ports=None, own_address=False, frames=False):
        """By default to the three nodes. With `own_address` the nodes see an IP address that no other case has."""
        number = next(self.run.numbers)
        source = f"127.1.{number // 200}.{number % 200 + 1}" if own_address else "127.0.0.1"
        proxy = await Proxy(ports or self.cluster.ports, source, frames).start()
        self.cleanup.push_async_callback(proxy.close)
        return proxy

    async def driver(self, servers, timeout_ms=PATIENCE_MS, variables=None, **options):
        """A new driver, which ends with the case. Without servers it is not connected."""
        self.drivers.append(driver := await self.run.start_driver(self.language, self, variables))
        if servers:
            await driver.call("connect", servers=servers, timeout_ms=timeout_ms, **options)
        return driver

    async def observed_driver(self):
        """A shared driver and its proxy, for scenarios that look at requests and cause no fault."""

        async def start():
            proxy = await Proxy(self.cluster.ports, "127.0.0.1", False).start()
            self.run.cleanup.push_async_callback(proxy.close)
            driver = await self.run.start_driver(self.language, self.run)
            await driver.call("connect", servers=proxy.addresses, timeout_ms=PATIENCE_MS)
            return driver, proxy

        driver, proxy = await self.run.once(("observed", self.language), start)
        if driver not in self.drivers:
            self.drivers.append(driver)
        return driver, proxy

    async def common_driver(self):
        """The driver of all scenarios that do it no harm: to start one takes seconds in some languages."""
        driver = await self.run.once(self.language, lambda: self.run.start_driver(self.language, self.run))
        self.drivers.append(driver)
        if self.cluster:
            options = {"servers": self.cluster.addresses, "timeout_ms": PATIENCE_MS}
            await self.run.once(driver, lambda: driver.call("connect", **options))
        return driver
