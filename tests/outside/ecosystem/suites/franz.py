"""Runs the integration tests of franz-go's package kgo, from its module, against three nodes."""

import re
import subprocess
from pathlib import Path

from brokers import Kelda, SecureKelda
from conformance import machine, require, same
from programs import HERE, TARGET

PACKAGE = "github.com/twmb/franz-go/pkg/kgo"
LIST = HERE / "go/franz-tests.txt"
# The other tests use no broker, and some of them dial fixed ports.
USES_BROKER = re.compile(r"newTestClient|tmpTopic|adm\(\)|scramSeeds|oauthSeeds")
# The defaults of 500,000 and 31 are too much for a debug build on two cores.
SMALL_WORKLOAD = {"KGO_TEST_RECORDS": "20000", "KGO_TEST_MAX_TOPIC_PARTS": "7"}


def go(*arguments: str) -> str:
    return subprocess.check_output(["go", *arguments], cwd=HERE / "go", text=True).strip()


def integration_tests() -> set[str]:
    files = Path(go("list", "-f", "{{.Dir}}", PACKAGE)).glob("*_test.go")
    tests = re.findall(r"(?ms)^func (Test\w+)(.*?)^}", "".join(it.read_text() for it in files))
    return {name for name, body in tests if USES_BROKER.search(body)}


def listed(verdict: str) -> set[str]:
    return set(re.findall(rf"(?m)^{verdict} (\S+)$", LIST.read_text()))


async def run(kelda: Path) -> None:
    await run_with(kelda, SMALL_WORKLOAD, "-test.parallel=6", "-test.timeout=5m")


async def run_full(kelda: Path) -> None:
    await run_with(kelda, {}, "-test.timeout=30m")


async def run_with(kelda: Path, workload: dict[str, str], *flags: str) -> None:
    program, output = TARGET / "kgo.test", Path("tests.out")
    go("test", "-c", "-vet=off", f"-o={program}", PACKAGE)
    chosen = listed("PASS") | {it for it in listed("SKIP") if "/" not in it}
    same(f"the tests in {LIST.name}", sorted(chosen | listed("OMIT")), sorted(integration_tests()))
    # TestPooling expects compressed batches.
    cluster = await Kelda(kelda, "--kafka-compression=lz4").start()
    # TestConsumeRegex needs an internal topic of this name, and reads nothing from it.
    await cluster.create_topic("__consumer_offsets")
    # The tests of SCRAM use no TLS, and the others do not log in.
    secure = SecureKelda(kelda, "--tls=optional")
    await secure.start()
    variables = workload | {
        "KGO_SEEDS": cluster.brokers,
        "KGO_TEST_SCRAM_SEEDS": secure.brokers,
        "KGO_TEST_SCRAM": f"franz:{await secure.token('franz')}",
    }
    flags += "-test.v", f"-test.run=^({'|'.join(chosen)})$"
    with output.open("wb") as results, Path("tests.log").open("wb") as log:
        tests = await machine.spawn(program, *flags, variables=variables, stdout=results, stderr=log)
    code = await tests.wait()
    failed, skipped = (set(re.findall(rf"--- {it}: (\S+)", output.read_text())) for it in ("FAIL", "SKIP"))
    require(code == 0, f"the tests ended with {code}; see {output} for {sorted(failed)}")
    same("the skipped tests", sorted(skipped), sorted(listed("SKIP")))
    print(f"{len(listed('PASS'))} tests of franz-go pass; {LIST.name} explains the others")
