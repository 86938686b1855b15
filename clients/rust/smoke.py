"""Runs the quick start, the examples and the programs of the releases against KELDA_SERVER, in a project outside the checkout.

The project has the packages of both crates at first. Then it takes them from a git URL, as the README says.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import tomllib
import urllib.request
from contextlib import contextmanager
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TARGET = Path(sys.argv[1])
WORK = tempfile.TemporaryDirectory()
PROJECT = Path(WORK.name)
RELEASES = {folder.parts[-3]: folder for folder in ROOT.glob("tests/releases/*/clients/rust")}
VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
OVERRIDES = tomllib.loads((ROOT / "Cargo.toml").read_text())["profile"]["dev"]["package"]
# The library needs the compiler of protos only in a build script.
UNOPTIMISED = {name for name, profile in OVERRIDES.items() if profile.get("opt-level") == 0} - {"miette", "protox", "protox-parse"}
# Seconds that a program may take.
PATIENCE = 120

MANIFEST = """
[workspace]

[package]
name = "smoke"
edition = "2024"

# As in the workspace, to share its compiled dependencies.
[profile.dev]
opt-level = 1
debug = false
lto = "off"

[profile.dev.package]
kelda-proto.opt-level = 0
kelda-client.opt-level = 0
smoke.opt-level = 0
{overrides}

[dependencies]
{dependencies}

[build-dependencies]
{build_dependencies}
"""
PACKAGES = f"""
[dependencies.kelda-client]
version = "{VERSION}"
features = ["json", "tls"]

[dependencies.kelda-proto]
version = "{VERSION}"

[patch.crates-io]
kelda-proto = {{ path = "kelda-proto-{VERSION}" }}
kelda-client = {{ path = "kelda-client-{VERSION}" }}
"""


def cargo(*arguments, cwd=ROOT):
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TARGET), "CARGO_INCREMENTAL": "0"} if cwd != ROOT else None
    return subprocess.run(["cargo", *arguments], cwd=cwd, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout


def compiled_dependencies():
    """Manifest lines that ask for each crate with the features that the workspace has compiled it with.

    Without them, cargo would choose fewer features, and compile all crates again for some minutes.
    """
    messages = cargo("build", "--workspace", "--locked", "--quiet", "--example", "service", "--message-format=json")
    lines = {"dependencies": [], "build_dependencies": []}
    for message in map(json.loads, messages.splitlines()):
        is_crate = message["reason"] == "compiler-artifact" and message["target"]["kind"] != ["custom-build"]
        if is_crate and message["package_id"].startswith("registry+"):
            name, version = message["package_id"].split("#")[1].split("@")
            # Macros, and the crates of build scripts, are not optimised.
            is_for_build = message["profile"]["opt_level"] == "0" and name not in UNOPTIMISED
            table = "build_dependencies" if is_for_build else "dependencies"
            lines[table].append((name, version, json.dumps(message["features"])))
    tables = {table: "\n".join(map(manifest_line, sorted(crates))) for table, crates in lines.items()}
    unoptimised = UNOPTIMISED.intersection(name for name, _, _ in lines["dependencies"])
    return {**tables, "overrides": "\n".join(f"{name}.opt-level = 0" for name in sorted(unoptimised))}


def manifest_line(crate):
    name, version, features = crate
    version = version.split("+")[0]
    # The programs can name only the crates that a user would add.
    key = name if name in ("axum", "futures", "tokio", "tower-service") else f"{name}-{version.replace('.', '-')}"
    return f'{key} = {{ package = "{name}", version = "={version}", default-features = false, features = {features} }}'


def build_on_packages(manifest):
    programs = PROJECT / "src/bin"
    programs.mkdir(parents=True)
    # The build below verifies the packages.
    cargo("package", "-p", "kelda-proto", "-p", "kelda-client", "--offline", "--locked", "--allow-dirty", "--no-verify", "--quiet")
    for crate in ("kelda-proto", "kelda-client"):
        # With the present time: cargo would take files of a fixed date for unchanged.
        subprocess.run(["tar", "-xmf", TARGET / f"package/{crate}-{VERSION}.crate", "-C", PROJECT], check=True)
        assert (PROJECT / f"{crate}-{VERSION}/LICENSE").is_file(), f"{crate} has no licence"
    package = PROJECT / f"kelda-client-{VERSION}"
    quick_start = re.search(r"## Quick start.*?```rust\n(.*?)```", (package / "README.md").read_text(), re.DOTALL)
    (programs / "smoke-quick-start.rs").write_text(quick_start[1])
    for example in (package / "examples").iterdir():
        shutil.copy(example, programs / f"smoke-{example.name}")
    for release, folder in RELEASES.items():
        shutil.copytree(folder, programs / f"smoke-{release}")
    (PROJECT / "build.rs").write_text("fn main() {}")
    (PROJECT / "Cargo.toml").write_text(manifest + PACKAGES)
    shutil.copy(ROOT / "Cargo.lock", PROJECT)
    shutil.copy(ROOT / "rust-toolchain.toml", PROJECT)
    shutil.copytree(ROOT / ".cargo", PROJECT / ".cargo")
    cargo("build", "--offline", cwd=PROJECT)


def build_on_git(manifest):
    (PROJECT / "Cargo.toml").write_text(manifest)
    shutil.copy(ROOT / "Cargo.lock", PROJECT)
    subprocess.run([HERE.parent / "follow-readme", "rust", "From a git URL"], cwd=PROJECT, check=True)
    cargo("build", "--offline", "--bin", "smoke-quick-start", cwd=PROJECT)


@contextmanager
def running(name, *arguments, **environment):
    """A program, which must end well."""
    command = [TARGET / f"debug/smoke-{name}", *arguments]
    with subprocess.Popen(command, env={**os.environ, **environment}, stdout=subprocess.PIPE, text=True) as process:
        watchdog = threading.Timer(PATIENCE, process.kill)
        watchdog.start()
        try:
            yield process
            process.stdout.read()
            assert process.wait() == 0, f"{name} ended with {process.returncode}"
        finally:
            watchdog.cancel()
            process.kill()
    print(f"ok: {name}")


def expect(process, start):
    """The rest of the next line that starts so."""
    for line in process.stdout:
        if line.startswith(start):
            return line.removeprefix(start).strip()
    sys.exit(f"{process.args[0]} did not print {start!r}")


def run_quick_start():
    with running("quick-start") as quick_start:
        expect(quick_start, 'read: b"hello"')


def main():
    manifest = MANIFEST.format(**compiled_dependencies())
    build_on_packages(manifest)
    run_quick_start()
    assert RELEASES, "no release has a program"
    for release in RELEASES:
        with running(release) as program:
            expect(program, f"the program of {release} has passed")
    with running("fixture") as fixture:
        expect(fixture, "passed at ")
    with running("tasks") as tasks:
        for start in ("partition ", "resumed with ", "audited ", "no such topic"):
            expect(tasks, start)
    with running("service", LISTEN="127.0.0.1:0") as service:
        url = f"http://{expect(service, 'listening on ')}/orders"
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(url, b"12", PATIENCE) as response:
            assert response.status == 201, response.status
        expect(service, "shipped 12")
        service.send_signal(signal.SIGTERM)
        expect(service, "stopped")
    with running("worker", "rust-orders") as worker:
        expect(worker, "144")
        worker.send_signal(signal.SIGINT)
    build_on_git(manifest)
    run_quick_start()


with WORK:
    main()
