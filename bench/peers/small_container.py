"""Runs a node with little memory under 250 clients. Fails if it is killed, outgrows its limit or loses a record."""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from brokers import free_port, listening
from programs import HERE, TARGET
from runner import INSTALL_SECONDS_MAX, output_of
from servers import Command, kelda

MIB = 1 << 20
# The clients then flush their buffers.
END_SECONDS_MAX = 300


def own_cgroup() -> tuple[Path, str] | None:
    """The folder of this process's memory cgroup, and the name of the file with a limit."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    paths = {controllers: path for _, controllers, path in lines}
    if "memory" in paths:
        return Path(f"/sys/fs/cgroup/memory{paths['memory']}"), "memory.limit_in_bytes"
    return (Path(f"/sys/fs/cgroup{paths['']}"), "memory.max") if "" in paths else None


@contextlib.contextmanager
def limited(limit: int) -> Iterator[Command]:
    """Gives the words that start a node in a new cgroup. Without the right to make one, they only tell it the limit."""
    with contextlib.ExitStack() as stack:
        words: Command = ["env", f"KELDA_MEMORY={limit}"]
        with contextlib.suppress(OSError):
            if found := own_cgroup():
                folder = found[0] / f"kelda-{os.getpid()}"
                folder.mkdir()
                stack.callback(folder.rmdir)
                (folder / found[1]).write_text(str(limit))
                words = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', folder / "cgroup.procs"]
        yield words


def anonymous_bytes(pid: int) -> int:
    _, _, rest = Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")
    return int(rest.split()[0]) << 10 if rest else 0


def run(binary: Path, limit: int, seconds: int, niceness: int) -> bool:
    """Prints the peak, and returns whether all went well."""
    port, kafka_port, peak = free_port(), free_port(), 0
    with tempfile.TemporaryDirectory(dir=TARGET) as name, limited(limit) as words:
        flags = ["--kafka-port", str(kafka_port), "--retention-interval", "5s"]
        node: Command = [*words, "nice", "-n", str(niceness), *kelda(binary, Path(name), port), *flags]
        crowd = f"-address 127.0.0.1:{port} -kafka-address 127.0.0.1:{kafka_port} -duration {seconds}s"
        with listening(node, port) as process, subprocess.Popen([TARGET / "go-crowd", *crowd.split()]) as clients:
            deadline = time.monotonic() + seconds + END_SECONDS_MAX
            while clients.poll() is None and process.poll() is None and time.monotonic() < deadline:
                peak = max(peak, anonymous_bytes(process.pid))
                time.sleep(0.05)
            clients.kill()
            is_alive = process.poll() is None
    kind = "in a cgroup" if words[0] == "sh" else "without a cgroup"
    state = "lives" if is_alive else "has ended"
    print(f"{limit // MIB} MiB {kind}: the node {state}, and took {peak // MIB} MiB of anonymous memory at its peak")
    return is_alive and clients.returncode == 0 and peak < limit


def main() -> int:
    """Returns 1 if a run fails."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="an optimised build of kelda")
    parser.add_argument("--mebibytes", type=int, nargs="+", default=[256, 512], help="the limits")
    parser.add_argument("--seconds", type=int, default=600, help="time of each load")
    parser.add_argument("--nice", type=int, default=0, help="10 leaves the node short of CPU beside its clients")
    arguments = parser.parse_args()
    output_of(["make", "-sC", HERE, "go-crowd"], INSTALL_SECONDS_MAX)
    binary = arguments.binary.resolve()
    passed = [run(binary, it * MIB, arguments.seconds, arguments.nice) for it in arguments.mebibytes]
    return int(not all(passed))


if __name__ == "__main__":
    sys.exit(main())
