"""Debezium in a distributed Kafka Connect copies a table of PostgreSQL, through a restart of each of the three."""

import json
from pathlib import Path

from brokers import Kelda, read
from conformance import NODES, machine, same
from postgres import Postgres, running_postgres
from programs import TARGET, Program, install, java

TOPIC = "shop.public.items"
ROWS = 200
WORKER = """
bootstrap.servers={brokers}
listeners=http://127.0.0.1:{port}
group.id=connect
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=false
value.converter.schemas.enable=false
plugin.path=plugins
plugin.discovery=service_load
exactly.once.source.support={support}
"""
CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "plugin.name": "pgoutput",
    "database.hostname": "127.0.0.1",
    "database.user": "postgres",
    "database.dbname": "postgres",
    "topic.prefix": "shop",
    "retriable.restart.connector.wait.ms": 1000,
}


class Pipeline:
    def __init__(self, cluster: Kelda, database: Postgres, *, exactly_once: bool) -> None:
        self.cluster, self.database, self.port = cluster, database, machine.free_port()
        self.exactly_once = exactly_once
        support = "enabled" if exactly_once else "disabled"
        Path("worker.properties").write_text(WORKER.format(brokers=cluster.brokers, port=self.port, support=support))
        Path("plugins").mkdir()
        Path("plugins/debezium").symlink_to(TARGET / "debezium")
        command = java("connect", "org.apache.kafka.connect.cli.ConnectDistributed", log="info")
        self.worker = Program("connect", *command, "worker.properties")
        # Debezium's letter for each operation so far, with the id of its row.
        self.operations = {("r", row) for row in range(ROWS)}

    async def answers(self, path: str, text: str, *options: str) -> bool:
        code, output, _ = await machine.run("curl", "-sf", "-m60", f"http://127.0.0.1:{self.port}/{path}", *options)
        return code == 0 and text in output.decode()

    async def start(self) -> None:
        await self.database.sql("create table items (id int primary key, price int)")
        await self.database.sql(f"insert into items select id, id from generate_series(0, {ROWS - 1}) id")
        await self.worker.start()
        body = json.dumps(CONNECTOR | {"database.port": self.database.port})
        put = "-XPUT", "-HContent-Type: application/json", "-d", body
        await self.worker.until("it is healthy", lambda: self.answers("health", "healthy"))
        await self.worker.until("it takes the connector", lambda: self.answers("connectors/shop/config", "shop", *put))
        await self.worker.until("it has used its topic", lambda: self.answers("connectors/shop/topics", TOPIC))

    async def change(self) -> None:
        row = len(self.operations) - ROWS
        await self.database.sql(f"insert into items values ({ROWS + row}, 1)")
        await self.database.sql(f"update items set price = -1 where id = {row}")
        await self.database.sql(f"delete from items where id = {row + 1}")
        self.operations |= {("c", ROWS + row), ("u", row), ("d", row + 1)}

    async def is_copied(self) -> bool:
        """The topic has every operation, and its latest records are the table. Only a tombstone removes a row."""
        rows, operations = {}, []
        for line in await read(self.cluster.brokers, TOPIC, "%k\t%s"):
            key, value = line.split("\t")
            row = json.loads(key)["id"]
            if value == "NULL":
                rows.pop(row, None)
                continue
            event = json.loads(value)
            operations.append((event["op"], row))
            if event["after"]:
                rows[row] = f"{row}|{event['after']['price']}"
        # A connector that has lost its offsets takes a second snapshot, which has the new rows.
        same("operations that never happened", sorted(set(operations) - self.operations), [])
        if self.exactly_once:
            same("the operations, each once", sorted(operations), sorted(set(operations)))
        table = await self.database.sql("select * from items")
        return set(operations) == self.operations and set(rows.values()) == set(table)

    async def expect(self, what: str) -> None:
        await self.worker.until(f"it has copied {what}", self.is_copied)


async def run(kelda: Path, *, exactly_once: bool = False) -> None:
    install("connect", "debezium")
    cluster = await Kelda(kelda, "--kafka-auto-create").start()
    async with running_postgres() as database:
        pipeline = Pipeline(cluster, database, exactly_once=exactly_once)
        await pipeline.start()
        await pipeline.expect("the snapshot")
        await pipeline.change()
        await pipeline.expect("changes")

        await pipeline.worker.stop()
        await pipeline.change()
        await pipeline.worker.start()
        await pipeline.expect("the changes that it missed")

        await cluster.kill(*NODES)
        await pipeline.change()
        await cluster.heal()
        await pipeline.expect("the changes that Kelda missed")

        await database.crash()
        await database.start()
        await pipeline.change()
        await pipeline.expect("changes after a crash of PostgreSQL")
