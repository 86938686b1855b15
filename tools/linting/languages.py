"""Finds the language of every file, and decides whether tools/lint checks it, another target does, or none can."""

import json
import re
import subprocess
from collections import defaultdict
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

EXEMPT = Path("tools/linting/exempt.txt")

# `make lint`, `make fuzz` and `make rust-api` run clippy in them.
RUST_WORKSPACES = ["Cargo.toml", "fuzz/Cargo.toml", "clients/rust/api/Cargo.toml"]
# The `make check` of the Go client vets these.
CLIENT_GO_MODULES = [Path("clients/go"), Path("clients/go/tools")]

SUFFIXES = {
    "c": ".c",
    "go": ".go",
    "java": ".java",
    "proto": ".proto",
    "python": ".py .pyi",
    "rust": ".rs",
    "shell": ".sh .bash",
    "typescript": ".ts .mts .cts .tsx",
    "web": ".js .mjs .cjs .jsx .css .html",
}
INTERPRETERS = {"bash": "shell", "sh": "shell", "python": "python", "python3": "python"}

# Documents, data and configuration. Whatever is not named here counts as code, so a new language cannot slip in.
NOT_CODE = re.compile(
    r"""\.(binpb|conf|csv|ini|json[cl]?|lock|md|mk|patch|pem|png|proptest-regressions|service|svg|toml|tsv|txt|xml|ya?ml)$
    | ^tests/system/cluster/backup/format-\d+/.*\.(group|segment)$
    | ^server/tier/samples/format-\d+/.*\.(page|segment)$
    | ^\.ci/last-whole-run$
    | (^|/)(\.(docker|git|npm)ignore|\.gitattributes|\.npmrc|\.python-version)$
    | (^|/)(Dockerfile|LICENSE|Makefile|SHA256SUMS|go\.(mod|sum)|hosts|py\.typed)$""",
    re.VERBOSE,
)
GENERATED = re.compile(
    r"clients/(go/.*\.pb\.go|node/src/gen/.*|python/src/kelda/v1/\w+_pb2(_grpc)?\.pyi?)|gen/go/.*\.go",
)
# The programs, data and protos of releases never change, so no newer linter may judge them. `make buf` guards them.
FROZEN = re.compile(r"tests/releases/\w+/(clients|data)/.*|server/legacy/proto/.*\.proto")
# What `make buf`, `make kubernetes` and the Makefiles of the clients and tests/outside/ecosystem check,
# besides the Go modules.
CHECKED_ELSEWHERE = re.compile(
    r"""proto/.*\.proto
    | deploy/helm/kelda/templates/\w+\.tpl
    | clients/java/(src/(main|test)/java/.*|driver/\w+|examples/\w+)\.java
    | tests/outside/ecosystem/java/\w+\.java
    | clients/node/((src|test|driver|examples)/.*\.ts|.*\.(js|html))
    | clients/python/(src|tests|examples|conformance|scripts)/.*\.pyi?""",
    re.VERBOSE,
)
# No linter of batch files runs on Linux, so these may only start a shell script of the same name.
LAUNCHER_SUFFIX = ".bat"
# The protos of typed topics. They use what `buf lint` advises against, so only their format is checked.
SCHEMA = re.compile(r"(bench|fuzz|server/(cel|schema|validate))/")
WORKFLOW = re.compile(r"\.github/workflows/[^/]+\.ya?ml")
TEST = re.compile(r"(^|/)(tests?/|test_[^/]*$|conftest\.py$)|[._]test\.\w+$")


@dataclass
class Survey:
    """The files to check, by language, and what is wrong before any linter has run."""

    files: dict[str, list[Path]] = field(default_factory=lambda: defaultdict(list))
    problems: list[str] = field(default_factory=list)


def survey() -> Survey:
    """Looks at every file that git knows or would add, in the working directory."""
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
    paths = {Path(name) for name in listed.decode().split("\0")}
    paths = {path for path in paths if path.is_file()}
    found = Survey()
    for path in sorted(exempt() - paths):
        found.problems.append(f"{EXEMPT}: there is no {path}: remove the line, or let it follow a moved file")
    for path in sorted(paths - exempt()):
        name = path.as_posix()
        if GENERATED.fullmatch(name) or FROZEN.fullmatch(name) or CHECKED_ELSEWHERE.fullmatch(name):
            continue
        language = language_of(path)
        if reason := why_unchecked(path, language):
            found.problems.append(f"{path}: no check covers this file: {reason}")
        elif language and not checked_by_its_build(path, language):
            found.files[language].append(path)
    return found


@cache
def exempt() -> frozenset[Path]:
    lines = EXEMPT.read_text(encoding="utf-8").splitlines()
    return frozenset(Path(line) for line in lines if line and not line.startswith("#"))


def is_test(path: Path) -> bool:
    return TEST.search(path.as_posix()) is not None


def folder_with(name: str, path: Path) -> Path | None:
    """The nearest folder above a path that has a file of this name."""
    return next((folder for folder in path.parents if (folder / name).is_file()), None)


def language_of(path: Path) -> str | None:
    if WORKFLOW.fullmatch(path.as_posix()):
        return "workflow"
    for language, suffixes in SUFFIXES.items():
        if path.suffix in suffixes.split():
            return language
    with path.open("rb") as file:
        shebang = re.match(rb"#!\s*(?:\S*/env\s+(?:-S\s+)?|\S*/)(\w+)", file.readline(200))
    return INTERPRETERS.get(shebang[1].decode()) if shebang else None


def why_unchecked(path: Path, language: str | None) -> str | None:
    if path.suffix == LAUNCHER_SUFFIX:
        return None if path.with_suffix(".sh").is_file() else "a batch file may only start the .sh file beside it"
    if language is None and not NOT_CODE.search(path.as_posix()):
        return "its kind is unknown. Give it a linter in tools/linting, or add it to NOT_CODE there if it is no code"
    if language == "go" and folder_with("go.mod", path) is None:
        return "go vet needs a go.mod above it"
    if language == "rust" and not in_rust_workspace(path):
        return f"clippy sees only the targets of {', '.join(RUST_WORKSPACES)}"
    if language == "proto" and not SCHEMA.match(path.as_posix()):
        return "buf lints only proto/"
    return None


def checked_by_its_build(path: Path, language: str) -> bool:
    return language == "rust" or (language == "go" and folder_with("go.mod", path) in CLIENT_GO_MODULES)


def in_rust_workspace(path: Path) -> bool:
    package = folder_with("Cargo.toml", path)
    if package is None or package.resolve() not in rust_targets():
        return False
    if package != Path():
        return True
    # The top level is a package too, and would otherwise claim every stray file.
    file = path.resolve()
    return any(
        file == root or (root.name != "build.rs" and file.is_relative_to(root.parent))
        for root in rust_targets()[package.resolve()]
    )


@cache
def rust_targets() -> dict[Path, list[Path]]:
    """The root files of the targets, by the folder of their package."""
    targets = {}
    for manifest in filter(lambda name: Path(name).is_file(), RUST_WORKSPACES):
        command = ["cargo", "metadata", "--no-deps", "--format-version=1", "--manifest-path", manifest]
        for package in json.loads(subprocess.check_output(command))["packages"]:
            roots = [Path(target["src_path"]) for target in package["targets"]]
            targets[Path(package["manifest_path"]).parent] = roots
    return targets
