"""A PostgreSQL server with logical replication."""

import contextlib
import os
import shutil
import signal
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Self

from conformance import machine
from programs import Program, output_of

# PostgreSQL refuses to run as root.
USER = "nobody" if os.geteuid() == 0 else None


def binary(name: str) -> Path:
    """Debian keeps the server's programs out of the PATH."""
    return max(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), default=Path(name))


class Postgres(Program):
    def __init__(self, directory: str) -> None:
        self.port = machine.free_port()
        self.address = "-h", "127.0.0.1", "-p", self.port
        options = "-D", directory, "--wal_level=logical", "--fsync=off", "--unix_socket_directories="
        super().__init__("postgres", binary("postgres"), *self.address, *options, user=USER, cwd=directory)

    async def start(self) -> Self:
        async def is_ready() -> bool:
            return (await machine.run(binary("pg_isready"), *self.address, "-U", "postgres"))[0] == 0

        await super().start()
        await self.until("it accepts connections", is_ready)
        return self

    async def crash(self) -> None:
        await self.stop(signal.SIGQUIT)

    async def sql(self, statements: str) -> list[str]:
        rows = await output_of(binary("psql"), *self.address, "-U", "postgres", "-XAtq", "-c", statements)
        return rows.splitlines()


@contextlib.asynccontextmanager
async def running_postgres() -> AsyncIterator[Postgres]:
    with tempfile.TemporaryDirectory() as directory:
        if USER:
            shutil.chown(directory, USER)
        options = "--username=postgres", "--auth=trust", "--no-sync", "--no-locale", "--encoding=UTF8"
        await output_of(binary("initdb"), *options, directory, user=USER, cwd=directory)
        server = await Postgres(directory).start()
        try:
            yield server
        finally:
            await server.crash()
