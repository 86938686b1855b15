"""Builds the test binaries, and lists their tests."""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The modules of this program give their names to its tests.
SYSTEM = "system"
# With these, the dependencies have the features of a build of all tests, and the binary those of `make run`.
SHARED = ["--package=kelda-cli", "--features=kelda-cli/testing"]
# Cargo builds `kelda`, which the tests with nodes start, only together with the tests of the command line.
WITH_NODES = [f"--test={SYSTEM}", "--test=cli"]
# Other tests start a function that is ignored for this reason. By itself it returns at once, so it is no test.
CHILD = "a process of its own"
QUICK = [*SHARED, "--package=kelda-machine", "--package=kelda-tests", "--lib", *WITH_NODES]


@dataclass(frozen=True)
class Test:
    binary: Path
    # The name of its target in Cargo.
    target: str
    # Cargo runs a test in the directory of its package.
    directory: Path
    name: str
    # Why the test is ignored; empty if it is not.
    ignored: str = ""

    def __str__(self) -> str:
        return self.name if self.target == SYSTEM else f"{self.target}::{self.name}"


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
        return [*sorted(f"--package={name}" for name in packages), *SHARED, "--lib"]
    # Any other choice of packages would have other features, and build the large dependencies again.
    if files and all(file.startswith(f"tests/{SYSTEM}/") for file in files):
        return ["--workspace", *WITH_NODES]
    return ["--workspace", "--tests"]


def files_with(name: str) -> list[str]:
    """Returns the files that may define a test with this in its path; none if any file may."""
    word = name.rsplit("::", 1)[-1]
    if word in ("surface", "cli") or word.startswith("kelda") or not re.fullmatch(r"\w+", word):
        return []
    command = ["git", "grep", "--untracked", "-lE", rf"(fn|mod) \w*{word}", "--", "*.rs"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.splitlines()


def names(binary: Path, *arguments: str) -> list[str]:
    listed = subprocess.check_output([binary, "--list", "--format=terse", *arguments], text=True, timeout=60)
    return [line.removesuffix(": test") for line in listed.splitlines() if line.endswith(": test")]


def ignored_in(binary: Path) -> dict[str, str]:
    """Returns the reasons, which a test program prints only when it is asked to run these tests."""
    ignored = names(binary, "--ignored")
    said = subprocess.check_output([binary, "--exact", *ignored], text=True, timeout=60) if ignored else ""
    reasons = dict(re.findall(r"^test (\S+) \.\.\. ignored, (.+)", said, re.MULTILINE))
    return {name: reasons.get(name, "ignored") for name in ignored}


def build(profile: str, targets: list[str]) -> str:
    """Returns the messages of Cargo."""
    command = ["cargo", "test", "--locked", "--no-run", "--message-format=json-render-diagnostics"]
    command += [f"--profile={profile}", *targets]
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
            target, ignored = message["target"]["name"], ignored_in(binary)
            tests += [Test(binary, target, directory, it, ignored.get(it, "")) for it in names(binary)]
    return sorted((it for it in tests if CHILD not in it.ignored), key=str)
