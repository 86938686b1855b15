"""The linters and type checkers. Each gets the files of its language, and says whether they pass."""

import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path

from languages import exempt, folder_with, is_test

HERE = Path(__file__).resolve().parent
TOOLS = HERE.parent.parent / ".tools"


def run(*command: str | Path, cwd: Path | None = None) -> bool:
    return subprocess.run(command, cwd=cwd, check=False).returncode == 0


def install(name: str) -> bool:
    """For the compilers, which are needed only if there are files in their language."""
    return run(HERE.parent / "install", name)


def grouped(files: Iterable[Path], key: Callable[[Path], Path | None]) -> dict[Path | None, list[Path]]:
    groups = defaultdict(list)
    for file in files:
        groups[key(file)].append(file)
    return groups


def source(files: list[Path]) -> list[Path]:
    return [file for file in files if not is_test(file)]


def ruff_check(files: list[Path]) -> bool:
    return run("ruff", "check", "--quiet", "--no-cache", "--config", HERE / "ruff.toml", *files)


def ruff_format(files: list[Path]) -> bool:
    return run("ruff", "format", "--diff", "--quiet", "--no-cache", "--config", HERE / "ruff.toml", *files)


def import_root(file: Path) -> Path:
    """The outermost package of a file, or else its folder."""
    folder = file.parent
    while folder != folder.parent and (folder.parent / "__init__.py").is_file():
        folder = folder.parent
    return folder


def mypy(files: list[Path]) -> bool:
    options = ["--config-file=", "--strict", "--scripts-are-modules", "--no-error-summary", f"--cache-dir={TOOLS}/mypy"]
    # New source may use exempt modules as they are, without types.
    options.append("--follow-imports=silent")
    options += sorted({f"--untyped-calls-exclude={name}" for name in exempt_modules()})
    # One run for each program, as several have a module of the same name.
    results = [run("mypy", *options, *program) for program in grouped(source(files), import_root).values()]
    return all(results)


def exempt_modules() -> Iterable[str]:
    for path in exempt():
        if path.suffix == ".py" and not path.stem.startswith("__"):
            yield path.parent.name if (path.parent / "__init__.py").is_file() else path.stem


def cc(files: list[Path]) -> bool:
    return run("cc", "-fsyntax-only", "-Wall", "-Wextra", "-Werror", *files)


def shellcheck(files: list[Path]) -> bool:
    return run("shellcheck", "--external-sources", "--source-path=SCRIPTDIR", *files)


def gofmt(files: list[Path]) -> bool:
    if not install("go"):
        return False
    result = subprocess.run(["gofmt", "-s", "-d", *map(str, files)], stdout=subprocess.PIPE, text=True, check=False)
    print(result.stdout, end="", flush=True)
    return result.returncode == 0 and not result.stdout


def go_vet(files: list[Path]) -> bool:
    if not install("go"):
        return False
    # With the flags of `make kubernetes`, Go compiles the large API types once for both.
    flags = "-gcflags=k8s.io/...=-N -l"
    results = [
        run("go", "vet", flags, *sorted({file.parent.resolve() for file in members}), cwd=module)
        for module, members in grouped(files, lambda file: folder_with("go.mod", file)).items()
    ]
    return all(results)


def biome(files: list[Path]) -> bool:
    return run("biome", "ci", "--error-on-warnings", "--colors=off", f"--config-path={HERE}/biome.jsonc", *files)


def tsc(files: list[Path]) -> bool:
    options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"]
    types = ["--types", "node", "--typeRoots", f"{TOOLS}/npm/node_modules/@types"]
    return not source(files) or run("tsc", *options, *types, *source(files))


def javac(files: list[Path]) -> bool:
    if not install("java"):
        return False
    # The jars are there once the Java client is built.
    jars = "clients/java/build/kelda-client.jar:clients/java/target/lib/*"
    with tempfile.TemporaryDirectory() as classes:
        options = ["-Xlint:all,-path", "-Werror", "-proc:none", "-implicit:none", "-cp", jars, "-d", classes]
        results = [
            run("javac", *options, "-sourcepath", str(folder), *members)
            for folder, members in grouped(files, lambda file: file.parent).items()
        ]
    return all(results)


def buf_format(files: list[Path]) -> bool:
    if not install("buf"):
        return False
    results = [run("buf", "format", "--diff", "--exit-code", file.name, cwd=file.parent) for file in files]
    return all(results)


def actionlint(files: list[Path]) -> bool:
    return run("actionlint", *files)


# Name, language and check.
CHECKS: list[tuple[str, str, Callable[[list[Path]], bool]]] = [
    ("ruff check", "python", ruff_check),
    ("ruff format", "python", ruff_format),
    ("mypy", "python", mypy),
    ("shellcheck", "shell", shellcheck),
    ("cc", "c", cc),
    ("gofmt", "go", gofmt),
    ("go vet", "go", go_vet),
    ("biome for JavaScript", "web", biome),
    ("biome for TypeScript", "typescript", biome),
    ("tsc", "typescript", tsc),
    ("javac", "java", javac),
    ("buf format", "proto", buf_format),
    ("actionlint", "workflow", actionlint),
]
