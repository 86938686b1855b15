"""Prints the licences of the crates in the kelda binary, which must accompany each copy of it."""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

NOTICE = re.compile(r"(licen[cs]e|copying|copyright|notice)(?!.*\.(rs|py|sh)$)", re.IGNORECASE)


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked", "--quiet"], encoding="utf-8")


def linked_crates() -> set[tuple[str, str]]:
    """Names and versions. Macros and build scripts leave none of their code in the binary."""
    tree = cargo("tree", "--package=kelda-cli", "--edges=normal,no-proc-macro", "--prefix=none")
    return {(line.split()[0], line.split()[1].removeprefix("v")) for line in tree.splitlines()}


def notices(crate: Path) -> set[str]:
    """The texts of a crate, and of the C libraries that it brings along."""
    files = (file for file in crate.rglob("*") if NOTICE.match(file.name) and file.is_file())
    return {file.read_text(encoding="utf-8", errors="replace").strip() for file in files}


def main() -> None:
    linked = linked_crates()
    packages = json.loads(cargo("metadata", "--format-version=1", "--filter-platform=host-tuple"))["packages"]
    lines = ["The kelda binary contains these Rust crates. Each line ends with the address of the crate's source.", ""]
    crates_of_text: dict[str, list[str]] = defaultdict(list)
    for package in sorted(packages, key=lambda package: (package["name"], package["version"])):
        # Kelda's own crates have no source.
        if package["source"] and (package["name"], package["version"]) in linked:
            crate = f"{package['name']} {package['version']}"
            lines.append(f"{crate}: {package['license']}; {package['repository'] or 'the Rust package registry'}")
            for text in sorted(notices(Path(package["manifest_path"]).parent)):
                crates_of_text[text].append(crate)
    for text, crates in crates_of_text.items():
        lines += ["", "=" * 80, ", ".join(crates), "=" * 80, "", text]
    sys.stdout.buffer.write("\n".join([*lines, ""]).encode())


if __name__ == "__main__":
    main()
