"""Builds the baseline of a release, and compares today's protos with baselines."""

import json
import subprocess
import tempfile
from pathlib import Path
from typing import Any

PROTO = Path("proto")
# Public files that are newer than the last release.
UNRELEASED = PROTO / "baseline/unreleased.txt"
# The client port has broken with this release. `--legacy-port` serves its contract from a copy of its protos.
SERVED_FROM = {"302415a": Path("server/legacy/proto")}
INTERNAL = "kelda/internal"


def build(release: str, baseline: Path) -> None:
    """Takes the protos from the commit, not from the working tree."""
    with tempfile.TemporaryDirectory() as folder:
        archive = subprocess.check_output(["git", "archive", release, str(PROTO)])
        subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
        command = ["buf", "build", "--exclude-path", INTERNAL, "--exclude-source-info", "-o", "-"]
        baseline.write_bytes(subprocess.check_output(command, cwd=folder / PROTO))


def descriptors(source: Path) -> dict[str, Any]:
    """The public files of a baseline or a folder, by name."""
    image = json.loads(
        subprocess.check_output(["buf", "build", source, "--exclude-source-info", "-o", "-#format=json"])
    )
    return {file["name"]: file for file in image["file"] if not file["name"].startswith(("google/", f"{INTERNAL}/"))}


def unreleased() -> set[str]:
    lines = map(str.strip, UNRELEASED.read_text(encoding="utf-8").splitlines())
    return {line for line in lines if line and not line.startswith("#")}


def mark_released(baseline: Path) -> None:
    released = descriptors(baseline)
    lines = UNRELEASED.read_text(encoding="utf-8").splitlines(keepends=True)
    UNRELEASED.write_text("".join(line for line in lines if line.strip() not in released), encoding="utf-8")


def breaks(protos: Path, baseline: Path) -> list[str]:
    # buf would take a missing folder for the name of a module in a registry.
    if not protos.is_dir():
        return [f"the folder {protos} is missing"]
    # The imports are Google's files, which differ between versions of buf.
    command = ["buf", "breaking", str(protos), "--against", str(baseline), "--exclude-imports"]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return [] if result.returncode == 0 else result.stdout.splitlines() or ["buf has failed"]


def error_promises(files: dict[str, Any]) -> set[str]:
    """The code, retryability and metadata keys of each reason. They are custom options, which buf does not compare."""
    promises = set()
    for enum in files.get("kelda/v1/errors.proto", {}).get("enumType", []):
        for value in enum["value"]:
            if error := value.get("options", {}).get("[kelda.v1.error]"):
                promises.add(f"{value['name']} had the code {error['code']}")
                promises.add(f"{value['name']} was {'' if error.get('retryable') else 'not '}retryable")
                promises.update(f"{value['name']} had the metadata key {key}" for key in error.get("metadata", []))
    return promises


def imports(files: dict[str, Any], name: str) -> set[str]:
    """The public files that a file imports, directly or not."""
    direct: set[str] = files.keys() & files[name].get("dependency", [])
    return direct.union(*(imports(files, imported) for imported in direct))


def new_imports(released: dict[str, Any], today: dict[str, Any]) -> list[str]:
    """A user's build may list only the files that it needed at a release, and then generates no code for others."""
    return [
        f"{name} imports {imported}, which it did not need then"
        for name in sorted(released.keys() & today.keys())
        for imported in sorted(imports(today, name) - imports(released, name))
    ]


def problems(baselines: list[Path]) -> list[str]:
    today = descriptors(PROTO)
    found = []
    guarded: set[str] = set()
    for baseline in baselines:
        protos = SERVED_FROM.get(baseline.stem, PROTO)
        broken = breaks(protos, baseline)
        if protos == PROTO:
            released = descriptors(baseline)
            guarded.update(released)
            broken += sorted(error_promises(released) - error_promises(today))
            broken += new_imports(released, today)
        found += [f"this breaks the release {baseline.stem}: {line}" for line in broken]
    new = today.keys() - guarded
    for name in sorted(new - unreleased()):
        found.append(f"{name}: this public file is in no baseline: if it is new, name it in {UNRELEASED}")
    for name in sorted(unreleased() - new):
        found.append(f"{UNRELEASED}: {name} is released or does not exist: remove its line")
    return found
