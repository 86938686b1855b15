"""A throw-away broker for the tests of a program."""

import os
import re
import shutil
import subprocess
import tempfile
import time
import weakref
from pathlib import Path

from kelda.errors import TimedOutError, UnavailableError

__all__ = ["Broker"]

_GREETING = re.compile(r"^ready\n.*?(127\.0\.0\.1:[0-9]+)\s", re.MULTILINE)
_LOG_TAIL = 2000


class Broker:
    """Starts `kelda dev` on a free port, with its data in memory, and waits until it is ready.

    It stops at `close`, at the end of a `with`, or at the latest at the end of the program.

    Args:
        binary: The program. None: `$TEST_KELDA_BINARY`, otherwise `kelda` on the PATH.
        timeout: Seconds for the start.

    Raises:
        FileNotFoundError: There is no such program.
        kelda.errors.UnavailableError: It has ended. The message has the end of its log.
        kelda.errors.TimedOutError: It was not ready in time.
    """

    def __init__(self, binary: str | os.PathLike[str] | None = None, *, timeout: float = 60.0) -> None:
        name = os.fspath(binary or os.environ.get("TEST_KELDA_BINARY") or "kelda")
        if (program := shutil.which(name)) is None:
            raise FileNotFoundError(f"{name} is no program: pass binary, or set TEST_KELDA_BINARY")
        folder = Path(tempfile.mkdtemp(prefix="kelda-test-"))
        processes: list[subprocess.Popen[bytes]] = []
        # The finalizer holds the broker, so that it lives on if the test keeps only its address.
        self._stop = weakref.finalize(self, self._end, processes, folder, os.getpid())
        try:
            processes.append(_start(os.path.abspath(program), folder))
            self.address: str = _wait(processes[0], folder, timeout)
            """The `host:port` for a client."""
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> "Broker":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the broker, and deletes its files."""
        self._stop()

    def _end(self, processes: list[subprocess.Popen[bytes]], folder: Path, owner: int) -> None:
        # The end of a forked child must not take the broker from its parent.
        if os.getpid() != owner:
            return
        for process in processes:
            process.kill()
            process.wait()
        shutil.rmtree(folder, ignore_errors=True)


def _start(program: str, folder: Path) -> subprocess.Popen[bytes]:
    # The settings of a real broker could make this one join its cluster.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("KELDA_")}
    with (folder / "greeting").open("wb") as greeting, (folder / "log").open("wb") as log:
        return subprocess.Popen(
            [program, "dev", "--ephemeral", "--address", "127.0.0.1", "--port", "0"],
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=greeting,
            stderr=log,
        )


def _wait(process: subprocess.Popen[bytes], folder: Path, timeout: float) -> str:
    until = time.monotonic() + timeout
    while (found := _GREETING.search((folder / "greeting").read_text(errors="replace"))) is None:
        if process.poll() is not None or time.monotonic() >= until:
            log = (folder / "log").read_text(errors="replace")[-_LOG_TAIL:]
            if process.returncode is None:
                raise TimedOutError(f"the broker was not ready within {timeout:g} s: {log}")
            raise UnavailableError(f"the broker has ended with status {process.returncode}: {log}")
        time.sleep(0.01)
    return found[1]
