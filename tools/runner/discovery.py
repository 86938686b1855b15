"""Builds the test binaries, and lists their tests."""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The messages of the last whole build.
BUILT = ROOT / "target/test-binaries.jsonl"

# The binaries of tests/. The longest tests go first, so that the run does not end waiting for one of them.
INTEGRATION = (
    "faults",
    "cluster",
    "tables",
    "tiering",
    "operate",
    "security",
    "groups",
    "typed",
    "web",
    "api",
    "repository",
)
FIRST = (*INTEGRATION, "surface", "cli")


@dataclass(frozen=True)
class Test:
    binary: Path
    # The name of its target in Cargo.
    target: str
    # Cargo runs a test in the directory of its package.
    directory: Path
    name: str
    ignored: bool

    def __str__(self) -> str:
        return f"{self.target}::{self.name}"


def library_of(file: str) -> str:
    """Returns the package whose unit tests this file may hold; an empty name for any other file."""
    if file.startswith("proto/"):
        return "kelda-proto"
    folder, is_source, _ = file.partition("/src/")
    if not is_source or not (ROOT / folder / "src/lib.rs").is_file() or folder == "fuzz":
        return ""
    name = re.search(r'^name = "(.*)"', (ROOT / folder / "Cargo.toml").read_text(), re.MULTILINE)
    return name[1] if name else ""


def selection(files: list[str]) -> list[str]:
    """Returns the arguments with which Cargo builds the tests of these files, and little else."""
    packages = {library_of(file) for file in files}
    if packages and all(packages):
        # The command line has no library to test. It only gives the dependencies the features of the other tests.
        return [*sorted(f"--package={name}" for name in packages), "--package=kelda-cli", "--lib"]
    # Any other choice of packages would have other features, and build the large dependencies again.
    folders = {Path(*Path(file).parts[:2]) for file in files}
    if folders and all(it.parent.name == "tests" and it.name in INTEGRATION for it in folders):
        # Cargo builds `kelda`, which these tests start, only together with the tests of the command line.
        return ["--workspace", *sorted(f"--test={it.name}" for it in folders), "--test=cli"]
    return ["--workspace", "--tests"]


def files_with(name: str) -> list[str]:
    """Returns the files that may define a test with this in its path; none if any file may."""
    word = name.rsplit("::", 1)[-1]
    if word in FIRST or word.startswith("kelda") or not re.fullmatch(r"\w+", word):
        return []
    command = ["git", "grep", "--untracked", "-lE", rf"(fn|mod) \w*{word}", "--", "*.rs"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.splitlines()


def names(binary: Path, *arguments: str) -> list[str]:
    listed = subprocess.check_output([binary, "--list", "--format=terse", *arguments], text=True, timeout=60)
    return [line.removesuffix(": test") for line in listed.splitlines() if line.endswith(": test")]


def build(name: str) -> str:
    """Builds the binaries that may have a test with this in its path, and returns the messages of Cargo."""
    command = ["cargo", "test", "--locked", "--no-run", "--message-format=json-render-diagnostics"]
    command += selection(files_with(name))
    built = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode != 0:
        sys.exit(built.returncode)
    return built.stdout


def tests_of(messages: str) -> list[Test]:
    """Returns all tests of the binaries that Cargo has reported."""
    tests = []
    for message in map(json.loads, messages.splitlines()):
        if message.get("executable") and message["profile"]["test"]:
            binary, directory = Path(message["executable"]), Path(message["manifest_path"]).parent
            ignored = set(names(binary, "--ignored"))
            tests += [Test(binary, message["target"]["name"], directory, it, it in ignored) for it in names(binary)]
    return sorted(tests, key=lambda test: (FIRST.index(test.target) if test.target in FIRST else len(FIRST), str(test)))
