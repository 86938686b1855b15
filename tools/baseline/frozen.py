"""The files of a release that never change: its baseline, and all that tests/releases has of it."""

import hashlib
import re
import subprocess
from fnmatch import fnmatch
from pathlib import Path

FOLDER = Path("proto/baseline")
# In the format of sha256sum, oldest release first.
SUMS = FOLDER / "SHA256SUMS"
NEWEST = FOLDER / "v1.binpb"
LINE = r"([0-9a-f]{64})  (.+)$"


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], text=True)


def checksum(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def recorded() -> dict[Path, str]:
    text = SUMS.read_text(encoding="utf-8") if SUMS.exists() else ""
    return {Path(name): digest for digest, name in re.findall(f"^{LINE}", text, re.MULTILINE)}


def baselines() -> list[Path]:
    return [file for file in recorded() if file.parent == FOLDER]


def records(release: str) -> list[Path]:
    listed = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    return sorted(Path(name) for name in listed if fnmatch(name, f"tests/releases/{release}/*"))


def add(baseline: Path) -> None:
    with SUMS.open("a", encoding="utf-8") as sums:
        sums.writelines(f"{checksum(file)}  {file}\n" for file in [baseline, *records(baseline.stem)])
    NEWEST.unlink(missing_ok=True)
    NEWEST.symlink_to(baseline.name)


def first_committed() -> dict[Path, str]:
    """The checksum that each file had at first, so that a renewal cannot hide behind a new line in the list."""
    changes = git("log", "--patch", "--no-color", "--format=", "--", str(SUMS))
    # The log begins with the newest commit, so the oldest line wins.
    return {Path(name): digest for digest, name in re.findall(rf"^\+{LINE}", changes, re.MULTILINE)}


def problems() -> list[str]:
    sums = recorded()
    found = [
        f"{file}: a released file was {'changed' if file.is_file() else 'deleted'}: restore it"
        for file, digest in (sums | first_committed()).items()
        if not file.is_file() or checksum(file) != digest or sums.get(file) != digest
    ]
    present = {*FOLDER.glob("*.binpb"), *records("*")} - {NEWEST}
    found += [f"{file}: {SUMS} lacks its checksum" for file in sorted(present - sums.keys())]
    if git("rev-parse", "--is-shallow-repository").strip() == "true":
        found.append("a shallow clone cannot show that no file was renewed: run git fetch --unshallow")
    if not baselines():
        found.append(f"{SUMS}: it names no baseline")
    elif not NEWEST.is_symlink() or NEWEST.readlink() != Path(baselines()[-1].name):
        found.append(f"{NEWEST}: it must be a symbolic link to {baselines()[-1].name}")
    return found
