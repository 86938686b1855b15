"""A cluster with TLS, tokens and grants, and a server that only pretends to be one of its nodes."""

import asyncio
import contextlib
import hashlib
import ssl
from pathlib import Path

import machine
from checks import require
from cluster import Cluster


async def make_secrets(kelda: Path, directory: Path) -> Path:
    code, _, errors = await machine.run(kelda, "init", directory, "--host=127.0.0.1", "--no-context")
    require(code == 0, f"kelda init: {errors}")
    return directory


def replace(path: Path, text: str) -> None:
    """In one step, so that no reader sees a part."""
    draft = path.with_suffix(".new")
    draft.write_bytes(text.encode())
    draft.replace(path)


class SecureCluster(Cluster):
    """Its command line is the first administrator."""

    def __init__(self, kelda: Path, directory: Path) -> None:
        super().__init__(kelda, directory)
        self.secrets = directory.with_suffix(".secrets")
        self.ca_file = self.secrets / "ca.crt"
        # All languages come from one address, and their refusals would add up.
        self.node_options = [f"--secrets={self.secrets}", "--auth-failures-per-minute=0"]
        self.client_options = [f"--ca-file={self.ca_file}", f"--token-file={self.secrets}/operator/admin.token"]

    async def start(self) -> SecureCluster:
        await make_secrets(self.kelda, self.secrets)
        await super().start()
        return self

    async def token(self, name: str, *options: str) -> str:
        return (await self.run("auth", "token", "create", name, *options)).decode().strip()

    async def revoke(self, token: str) -> None:
        await self.run("auth", "token", "revoke", hashlib.sha256(token.encode()).hexdigest()[:16])

    async def certificate(self, name: str, directory: Path, *options: str) -> dict[str, str]:
        """Returns the contents of the files, by their fields of `connect`."""
        directory.mkdir()
        command = "secrets", "client-cert", self.secrets, name, f"--out-dir={directory}"
        code, _, errors = await machine.run(self.kelda, *command, *options)
        require(code == 0, f"kelda secrets client-cert: {errors}")
        return {
            "cert_file": (directory / f"{name}.crt").read_text(),
            "key_file": (directory / f"{name}.key").read_text(),
        }


class Impostor:
    """Shows the certificate of a secrets directory, and keeps what clients send after the handshake."""

    def __init__(self, secrets: Path, host: str) -> None:
        self.host, self.is_tried, self.received = host, False, b""
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(secrets / "tls.crt", secrets / "tls.key")
        self.context.set_alpn_protocols(["h2"])
        self.context.sni_callback = self._on_hello

    async def start(self, cleanup: contextlib.AsyncExitStack) -> str:
        """Returns its address."""
        server = await asyncio.start_server(self._listen, self.host, 0, ssl=self.context)
        cleanup.callback(server.close)
        return f"{self.host}:{server.sockets[0].getsockname()[1]}"

    def _on_hello(self, *_: object) -> None:
        self.is_tried = True

    async def _listen(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            data = await reader.read(100)
            self.received += data
