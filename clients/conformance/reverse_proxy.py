"""Real nginx and HAProxy in front of the nodes."""

import abc
import asyncio
import contextlib
import os
import shutil
import signal
from pathlib import Path
from typing import Self

import machine
from checks import require, until


class ReverseProxy(abc.ABC):
    """Has Debian's defaults. With `timeout_seconds` it cuts idle streams, and all streams after a reload."""

    program: str
    # Its log has these texts once for each start or reload, and for each stream that a timeout has cut.
    started: str
    timed_out: tuple[str, ...]
    reload_signal: signal.Signals

    def __init__(self, directory: Path, target_ports: list[int], timeout_seconds: int | None = None) -> None:
        self.directory, self.target_ports, self.timeout_seconds = directory, target_ports, timeout_seconds
        self.log, self.pid_file = directory / "log", directory / "pid"
        self.port = machine.free_port()
        self.addresses = [f"127.0.0.1:{self.port}"]

    @abc.abstractmethod
    def configuration(self) -> str: ...

    @abc.abstractmethod
    def arguments(self, configuration: Path) -> list[str | Path]: ...

    async def start(self) -> Self:
        program = shutil.which(self.program, path=f"{os.environ['PATH']}:/usr/sbin")
        require(program, f"{self.program} is missing: run tools/install {self.program}")
        self.directory.mkdir()
        (configuration := self.directory / "configuration").write_text(self.configuration())
        # SIGKILL would leave the workers of a master behind. So it hits a shell, whose end sends SIGTERM to the master.
        shell = "sh", "-c", 'setpriv --pdeathsig=SIGTERM "$@" & wait', "sh"
        with self.log.open("ab") as log:
            self.process = await machine.spawn(*shell, program, *self.arguments(configuration), stdout=log, stderr=log)

        def has_started() -> bool:
            require(self.process.returncode is None, f"{self.program} has ended:\n{machine.tail(self.log)}")
            return self.count(self.started) > 0

        await until(f"{self.program} has started its workers", has_started)
        return self

    async def reload(self) -> None:
        starts = self.count(self.started)

        async def has_reloaded() -> bool:
            # HAProxy ignores the signal for a moment after its start.
            self._signal(self.reload_signal)
            await asyncio.sleep(0.5)
            return self.count(self.started) > starts

        await until(f"{self.program} has reloaded", has_reloaded)

    async def close(self) -> None:
        with contextlib.suppress(OSError, TimeoutError):
            self._signal(signal.SIGTERM)
            await asyncio.wait_for(self.process.wait(), 5)
        await machine.end(self.process)

    def count(self, *texts: str) -> int:
        """How many times the log has one of these texts."""
        return sum(map(self.log.read_text(errors="replace").count, texts))

    def _signal(self, number: signal.Signals) -> None:
        os.kill(int(self.pid_file.read_text()), number)


class Nginx(ReverseProxy):
    program, started, timed_out, reload_signal = "nginx", "start worker processes", ("timed out",), signal.SIGHUP
    # Later versions prefer a directive of its own, but still take this parameter of `listen`.
    protocol = "http2"

    def configuration(self) -> str:
        def timeouts(*names: str) -> str:
            return "".join(f"{it}_timeout {self.timeout_seconds}s;" for it in names if self.timeout_seconds)

        folders = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
        return f"""
            daemon off; pid {self.pid_file}; error_log stderr info; {timeouts("worker_shutdown")}
            events {{}}
            http {{
                access_log off; {"".join(f"{it}_temp_path {self.directory / it};" for it in folders)}
                {timeouts("client_body", "grpc_read", "grpc_send", "keepalive")}
                upstream kelda {{ {"".join(f"server 127.0.0.1:{it};" for it in self.target_ports)} }}
                server {{ listen {self.addresses[0]} {self.protocol}; location / {{ grpc_pass grpc://kelda; }} }}
            }}"""

    def arguments(self, configuration: Path) -> list[str | Path]:
        return ["-e", "stderr", "-p", self.directory, "-c", configuration]


class NginxWithoutHttp2(Nginx):
    protocol = ""


class HaProxy(ReverseProxy):
    program, started, reload_signal = "haproxy", "Loading success", signal.SIGUSR2
    # The termination states of a timeout of the client's side and of the server's.
    timed_out = " cD--", " sD--"

    def configuration(self) -> str:
        servers = "\n".join(f"server node{it} 127.0.0.1:{it} proto h2" for it in self.target_ports)
        return f"""
            global
                log stderr format raw daemon
                maxconn 200
                {f"hard-stop-after {self.timeout_seconds}s" if self.timeout_seconds else ""}
            defaults
                log global
                mode http
                option httplog
                timeout connect 5s
                timeout client {self.timeout_seconds or 50}s
                timeout server {self.timeout_seconds or 50}s
            listen kelda
                bind {self.addresses[0]} proto h2
                {servers}\n"""

    def arguments(self, configuration: Path) -> list[str | Path]:
        return ["-W", "-db", "-p", self.pid_file, "-f", configuration]
