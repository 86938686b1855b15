"""Processes and ports."""

import asyncio
import contextlib
import functools
import os
import random
import signal
import socket
from asyncio.subprocess import DEVNULL, PIPE

from checks import soon

ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("KELDA_", "OTEL_"))}
# Loopback needs no proxy, whatever the environment says.
ENVIRONMENT.update(no_proxy="localhost,127.0.0.1,127.0.0.2", no_grpc_proxy="localhost,127.0.0.1,127.0.0.2")
# The user's own context must not lend its credentials.
ENVIRONMENT.update(KELDA_CONTEXT="none")

_running = set()
_ports_taken = set()
# A start blocks the event loop, and so all proxies, until the child gets a processor. They must have turns in between.
# In Python 3.9 a lock must be made inside its loop.
_start_lock = functools.cache(lambda: asyncio.Lock())


async def spawn(*command, variables=None, **options):
    """Starts a process that `end` or `end_all` kills. It also dies if the runner is killed."""
    options.setdefault("stdin", DEVNULL)
    # The runner is the network of dozens of busy processes, so it needs more than an equal share of the processors.
    command = "setpriv", "--pdeathsig=SIGKILL", "nice", "-n", "5", *command
    async with _start_lock():
        process = await asyncio.create_subprocess_exec(*map(str, command), env=ENVIRONMENT | (variables or {}), **options)
    _running.add(process)
    return process


def send_signal(process, number):
    # Process.send_signal may reap the child behind the back of asyncio.
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)


async def end(process):
    send_signal(process, signal.SIGKILL)
    # Process.wait would also wait for pipes that nobody reads any more.
    while process.returncode is None:
        await asyncio.sleep(0.01)
    _running.discard(process)


def signal_all():
    for process in _running:
        send_signal(process, signal.SIGKILL)


async def end_all():
    await asyncio.gather(*map(end, list(_running)))


async def run(*command, stdin=b"", **options):
    """Returns the exit code, the output and the error output."""
    process = await spawn(*command, stdin=PIPE, stdout=PIPE, stderr=PIPE, **options)
    try:
        output, errors = await soon(" ".join(map(str, command)), process.communicate(stdin))
        return process.returncode, output, errors.decode(errors="replace").strip()
    finally:
        await end(process)


def free_port():
    """A port below the ephemeral range. The one 1000 above is free too: a node needs such a pair."""
    while True:
        port = random.randrange(10_000, 30_000)
        pair = {port, port + 1000}
        if pair & _ports_taken:
            continue
        with contextlib.suppress(OSError):
            for number in pair:
                for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                    with socket.socket(type=kind) as probe:
                        probe.bind(("127.0.0.1", number))
            _ports_taken.update(pair)
            return port


def tail(path, lines=20):
    return "\n".join(line[:300] for line in path.read_text(errors="replace").splitlines()[-lines:])
