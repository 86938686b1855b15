"""The relay of examples/outbox stores each row once, although two run and are killed at random points."""

import asyncio
import os
import random
from pathlib import Path

from brokers import start_alone
from conformance import machine, same
from postgres import running_postgres
from programs import ROOT, TARGET, Program, install, output_of

EXAMPLE = ROOT / "examples/outbox"
KILLS, ROWS = 12, 1000


async def run(kelda: Path) -> None:
    install("python")
    address, _ = await start_alone(kelda, "dev")
    async with running_postgres() as database:
        settings = f"PGHOST=127.0.0.1 PGPORT={database.port} PGUSER=postgres PGDATABASE=postgres"
        settings += f" KELDA_SERVER={address} KELDA_URL=http://{address} no_proxy=127.0.0.1"
        env = "env", *settings.split(), f"PATH={kelda.parent}:{os.environ['PATH']}"
        commands = (EXAMPLE / "README.md").read_text().split("```")[1].removeprefix("sh")
        await output_of(*env, "sh", "-ec", commands, cwd=EXAMPLE)
        command = *env, TARGET / "python/bin/python", EXAMPLE / "relay.py"
        relays = [await Program(f"relay{number}", *command).start() for number in range(2)]

        async def has_at_most(rows: int) -> bool:
            return int((await database.sql("SELECT count(*) FROM outbox"))[0]) <= rows

        pauses = random.Random(1)
        for kill in range(KILLS):
            relay = relays[kill % 2]
            # The ids fall from round to round, as those of long database transactions do.
            first = (KILLS - kill) * ROWS
            rows = f"SELECT n, 'orders', NULL, n::text FROM generate_series({first}, {first + ROWS - 1}) n"
            await database.sql(f"INSERT INTO outbox OVERRIDING SYSTEM VALUE {rows}")
            await relay.until("rows move", lambda: has_at_most(ROWS - 1))
            await asyncio.sleep(pauses.uniform(0, 0.05))
            await machine.end(relay.process)
            await relay.start()
        await relays[0].until("the outbox is empty", lambda: has_at_most(0))
    stored = await output_of(*env, kelda, "consume", "orders")
    expected = ["two teas", *map(str, range(ROWS, (KILLS + 1) * ROWS))]
    same("the records", sorted(stored.splitlines()), sorted(expected))
