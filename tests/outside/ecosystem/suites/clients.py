"""Each client works through the kill of a node that leads a partition and coordinates its consumer group."""

import itertools
import re
import time
from pathlib import Path

from brokers import Kelda, SecureKelda
from conformance import NAMES, NODES, all_of, require, same, until, value
from drivers import CLIENTS, JAVA, KCAT, Client, Load, numbers_of, until_read
from programs import ROOT, install, output_of

PAGE = ROOT / "docs/use/kafka.md"
PARTITIONS = 3


class Trial:
    """One client, with a topic and a consumer group of its own."""

    def __init__(self, cluster: Kelda, client: Client) -> None:
        self.cluster, self.client = cluster, client
        self.topic = f"{client.name} {client.version}".replace(" ", "-")

    async def start(self, victim: int, victim_id: int) -> None:
        await self.cluster.create_topic(self.topic, PARTITIONS)
        await until(f"{NAMES[victim]} leads a partition", lambda: self.make_leader(victim_id))
        names = (f"{self.topic}-{number}" for number in itertools.count())

        def next_name() -> str | None:
            name = next(names)
            # A node that knows no coordinator names itself.
            return name if self.cluster.coordinator(name, asked=NODES[victim - 1]) == victim else None

        self.group = await until(f"{NAMES[victim]} coordinates a consumer group", next_name)
        self.consumer = await self.client.consumer(self.cluster.brokers, self.topic, self.group)
        self.load = Load(await self.client.producer(self.cluster.brokers, self.topic), self.consumer, per_second=10)
        await self.until_current()
        self.committed = await self.cluster.until_committed(self.group, PARTITIONS)

    async def make_leader(self, node_id: int) -> bool:
        """Whether all nodes name it now. Otherwise a client might use another node, and not notice the kill."""
        await self.cluster.run("cluster", "transfer", self.topic, 0, node_id)
        views = [await output_of("kcat", "-L", "-b", it, "-t", self.topic) for it in self.cluster.brokers.split(",")]
        return all(f"partition 0, leader {node_id}," in view for view in views)

    async def until_current(self) -> None:
        """Waits for enough new records that every partition is likely to have one."""
        await until_read(self.consumer, self.load.end + 15)

    async def finish(self, killed_at: float) -> None:
        read_before = len(self.consumer.lines())
        await self.until_current()
        print(f"{self.topic} had caught up {time.monotonic() - killed_at:.1f} s after the kill", flush=True)
        await self.load.finish()
        await until_read(self.consumer, self.load.end)
        await self.cluster.until_caught_up(self.group)
        await self.consumer.stop()
        require(self.client.gives_up or "resend:" not in self.load.producer.log.read_text(), f"{self.topic} gave up")
        await self.check_log(set(numbers_of(self.consumer)[read_before:]))

    async def check_log(self, read_after_kill: set[int]) -> None:
        """Reads the topic through gRPC."""
        logs: list[list[int]] = [[] for _ in range(PARTITIONS)]
        for record in await self.cluster.consume(self.topic):
            logs[record["partition"]].append(int(value(record)))
        stored = [number for log in logs for number in log]
        same(f"the records of {self.topic}", sorted(set(stored)), list(range(self.load.end)))
        for partition, log in enumerate(logs):
            if self.client.is_idempotent:
                same(f"partition {partition} of {self.topic}", log, sorted(set(log)))
            again = read_after_kill.intersection(log[: self.committed[partition]])
            same(f"committed records that {self.group} read again", [it for it in again if stored.count(it) == 1], [])


async def survive_a_kill(kelda: Path, clients: list[Client]) -> None:
    cluster = await Kelda(kelda).start()
    # The first consumer group creates the coordinators.
    await cluster.run("group", "create", "first", "--topic", await cluster.create_topic("first"))
    victim_id = (await cluster.group("first"))["coordinator_id"]
    victim = next(NAMES.index(it["name"]) for it in await cluster.json("cluster", "nodes") if it["id"] == victim_id)
    trials = [Trial(cluster, client) for client in clients]
    await all_of(*(trial.start(victim, victim_id) for trial in trials))
    await cluster.kill(victim)
    await all_of(*(trial.finish(time.monotonic()) for trial in trials))
    await cluster.kill(*set(NODES) - {victim})


async def log_in(kelda: Path) -> None:
    cluster = await SecureKelda(kelda).start()
    token = await cluster.token("app", "--produce=logins")
    await cluster.create_topic("logins")
    variables = {"SCRAM_USER": "app", "SCRAM_PASSWORD": token, "CA_FILE": str(cluster.ca_file)}
    for number, client in enumerate(CLIENTS):
        await output_of(*client.command, "produce", cluster.brokers, "logins", stdin=f"{number}\n", variables=variables)
    arrived = {int(value(record)) for record in await cluster.consume("logins")}
    same("the clients that logged in", sorted(arrived), list(range(len(CLIENTS))))


def write_table() -> None:
    rows = [
        "| client | version | producer, when a node is killed | consumer group | SCRAM over TLS |",
        "|---" * 5 + "|",
    ]
    for client in CLIENTS:
        producer = "each record once, in order" if client.is_idempotent else "each record at least once"
        producer += "; its default retries can run out, and the program must then send again" if client.gives_up else ""
        rows.append(f"| {client.name} | {client.version} | {producer} | keeps its position | works |")
    table = "\n".join(["<!-- clients -->", "", *rows, "", "<!-- /clients -->"])
    text, count = re.subn(r"(?s)<!-- clients -->.*<!-- /clients -->", table, PAGE.read_text())
    require(count == 1, f"{PAGE} has no place for the table of clients")
    PAGE.write_text(text)


async def run_two(kelda: Path) -> None:
    install("java")
    await survive_a_kill(kelda, [JAVA, KCAT])


async def run(kelda: Path) -> None:
    install("java", "python", "node", "go")
    await survive_a_kill(kelda, CLIENTS)
    await log_in(kelda)
    write_table()
