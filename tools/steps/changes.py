"""Finds the suites that no change since the last whole run concerns."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterable
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

from plan import Plan, Step

RECORD = ".ci/last-whole-run"


class UnknownChangesError(Exception):
    """Nothing may be skipped. The message says why."""


def git(root: Path, *arguments: str) -> str:
    try:
        return subprocess.check_output(["git", *arguments], cwd=root, text=True, stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError) as error:
        raise UnknownChangesError(f"git {arguments[0]} has failed") from error


def changed_since(root: Path, commit: str) -> list[str]:
    """Returns both names of a moved file, and also what is not committed."""
    tracked = git(root, "diff", "--name-only", "--no-renames", "-z", commit, "--")
    untracked = git(root, "ls-files", "--others", "--exclude-standard", "-z")
    return [path for path in (tracked + untracked).split("\0") if path and path != RECORD]


def last_whole_run(root: Path) -> str:
    if not (root / RECORD).is_file():
        raise UnknownChangesError(f"there is no {RECORD}")
    commit = (root / RECORD).read_text().strip()
    try:
        return git(root, "rev-parse", "--verify", "--end-of-options", f"{commit}^{{commit}}").strip()
    except UnknownChangesError as error:
        raise UnknownChangesError(f"this clone lacks the commit {commit!r} of the last whole run") from error


def matches(path: str, patterns: Iterable[str]) -> bool:
    """A pattern that ends with a slash is a folder. A star also matches slashes."""
    return any(fnmatchcase(path, f"{it}*" if it.endswith("/") else it) for it in patterns)


@cache
def sources(root: Path) -> dict[str, set[str]]:
    """Returns for each package of the workspace its own paths, and those of the packages that it links."""
    command = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    packages = {it["name"]: it for it in json.loads(subprocess.check_output(command, cwd=root))["packages"]}

    @cache
    def paths(name: str) -> set[str]:
        package = packages[name]
        folder = Path(package["manifest_path"]).parent.relative_to(root)
        # The folder of the root package is the whole repository.
        own = {f"{folder}/"} if folder.parts else {"build.rs", "proto/"}
        return own.union(*(paths(it["name"]) for it in package["dependencies"] if "path" in it and it["kind"] != "dev"))

    return {name: paths(name) for name in packages}


def unaffected(root: Path, plan: Plan, steps: list[Step], changed: list[str]) -> list[Step]:
    """Returns the steps that declare paths, if none of these and none of their crates has changed."""
    known = [*plan.known, *(path for step in plan.steps.values() for path in step.paths)]
    for path in changed:
        if not matches(path, known):
            raise UnknownChangesError(f"{path} has changed, and may concern any suite")

    def is_affected(step: Step) -> bool:
        paths = set(step.paths).union(*(sources(root)[crate] for crate in plan.crates(step.name)))
        return any(matches(path, paths) for path in changed)

    return [step for step in steps if step.paths and not is_affected(step)]


def clean_commit(root: Path) -> str | None:
    """Returns the commit that is checked out, unless the files differ from it."""
    try:
        return None if changed_since(root, "HEAD") else git(root, "rev-parse", "HEAD").strip()
    except UnknownChangesError:
        return None
