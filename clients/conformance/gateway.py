"""nginx before a cluster, with the configuration that users get."""

import random
import shutil
import signal
from pathlib import Path

import machine
from checks import require, until

CONFIGURATION = Path(__file__).with_name("nginx.conf")
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes".split()


async def openssl(directory, *arguments):
    code, _, errors = await machine.run("openssl", *arguments, cwd=directory)
    require(code == 0, f"openssl: {errors}")


async def certify(directory, name, subject, extensions, *signer):
    """Makes NAME.key and NAME.pem. The system's configuration of openssl adds no extensions."""
    (directory / "empty.cnf").write_text("[req]\ndistinguished_name=name\n[name]\n")
    (directory / "extensions.cnf").write_text("\n".join(["subjectKeyIdentifier=hash", *extensions]))
    request = "-config", "empty.cnf", "-subj", f"/CN={subject}", "-keyout", f"{name}.key", "-out", "request.pem"
    await openssl(directory, "req", "-new", *NEW_KEY, *request)
    files = "-in", "request.pem", "-extfile", "extensions.cnf", "-out", f"{name}.pem"
    await openssl(directory, "x509", "-req", "-days", "2", *files, *signer)


async def make_authority(directory):
    """Returns the CA's certificate, beside which its key is."""
    directory.mkdir()
    extensions = ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign"]
    await certify(directory, "ca", "Conformance CA", extensions, "-signkey", "ca.key")
    return directory / "ca.pem"


class Gateway:
    def __init__(self, directory, authority):
        self.directory, self.authority = directory, authority
        self.process = self.port = None
        self.reloads = 0

    @property
    def address(self):
        return f"localhost:{self.port}"

    @property
    def certificate(self):
        """The fields of `connect` for a gateway that is `mutual`."""
        return {"cert_file": str(self.directory / "client.pem"), "key_file": str(self.directory / "client.key")}

    async def start(self, cluster, tokens, host, mutual):
        """`tokens` maps each token to OWNER:RIGHT. With `mutual`, a client also needs a certificate."""
        require(shutil.which("nginx"), "nginx is not on the PATH: see tools/install")
        self.directory.mkdir()
        await self._issue("server", host, "extendedKeyUsage=serverAuth")
        if mutual:
            await self._issue("client", "client.example", "extendedKeyUsage=clientAuth")
            shutil.copy(self.authority, self.directory / "clients.pem")
        self._write_tokens(tokens)
        # Another program may take the port before nginx does.
        for _ in range(3):
            await self._spawn(cluster, mutual)
            await until("nginx starts", lambda: "start worker process " in self._log() or self.process.returncode is not None)
            if self.process.returncode is None:
                break
        require(self.process.returncode is None, f"nginx has ended: {self._log()}")
        return self

    async def _issue(self, name, host, usage):
        serial = random.getrandbits(63)
        signer = "-CA", self.authority, "-CAkey", self.authority.with_suffix(".key"), "-set_serial", serial
        await certify(self.directory, name, host, [f"subjectAltName=DNS:{host}", usage, "authorityKeyIdentifier=keyid"], *signer)

    async def _spawn(self, cluster, mutual):
        self.port, text = machine.free_port(), CONFIGURATION.read_text()
        changes = [(f"server 127.0.0.1:{8081 + node};", f"server {it};") for node, it in enumerate(cluster.addresses)]
        changes += [("#ssl_", "ssl_")] if mutual else []
        for old, new in [*changes, ("listen 8443", f"listen 127.0.0.1:{self.port}")]:
            require(old in text, f"nginx.conf lacks {old}")
            text = text.replace(old, new)
        (self.directory / "nginx.conf").write_text(text)
        with open(self.directory / "nginx.log", "wb") as log:
            command = "nginx", "-p", self.directory, "-c", "nginx.conf", "-e", "stderr"
            # SIGKILL would leave its worker behind.
            self.process = await machine.spawn(*command, stdout=log, stderr=log, last_signal=signal.SIGTERM)

    async def close(self):
        if self.process:
            await machine.end(self.process)

    async def reload(self, tokens):
        """Returns when the old worker has ended, and with it all its connections."""
        self._write_tokens(tokens)
        self.reloads += 1
        machine.send_signal(self.process, signal.SIGHUP)
        await until("the old worker of nginx ends", lambda: self._log().count(" exited ") >= self.reloads)

    def calls(self, owner, method):
        """The verdict on each call that has ended."""
        lines = (line.split() for line in (self.directory / "access.log").read_text().splitlines())
        return [line[4] for line in lines if len(line) == 5 and line[2] == owner and line[3].endswith(f"/{method}")]

    def _write_tokens(self, tokens):
        (self.directory / "tokens.map").write_text("".join(f'"Bearer {token}" {owner};\n' for token, owner in tokens.items()))

    def _log(self):
        return (self.directory / "nginx.log").read_text()
