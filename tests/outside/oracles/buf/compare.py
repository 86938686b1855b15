"""Compares the rules that Kelda and `buf breaking` find broken: compare.py DRIVER [CASES [FIRST_SEED]]."""

import difflib
import json
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

from model import Schema
from mutations import pair

# So many that 5,000 remain without those that meet an intended difference.
CASES = 5600
# Each case has packages of its own. Some of buf's rules take quadratic time, so one run for all would be slower.
CASES_PER_RUN = 700
CONFIG = json.dumps({"version": "v2", "breaking": {"use": ["WIRE_JSON"]}})
BUF_FOUND_CHANGES = 100
# All intended differences; docs/use/typed-topics.md gives the reasons.
ROOT = "differs: the root keeps its name"
EXTENSION = "differs: an extension must not be deleted"
UNREACHED = "differs: types that the root does not reach are free"
PACKAGE = "differs: the package of a file counts only through its types"


def run(*command: str | Path, text: str = "") -> list[Any]:
    """The lines of JSON that a command prints."""
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=600, check=False)
    if done.returncode != 0 and (done.returncode != BUF_FOUND_CHANGES or "breaking" not in command):
        sys.exit(f"{command} failed:\n{done.stdout}{done.stderr}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def build(folder: Path, schemas: list[Schema], *flags: str) -> Path:
    for schema in schemas:
        (folder / schema.case).mkdir(parents=True)
        for file in schema.packages:
            (folder / schema.case / f"{file}.proto").write_text(schema.text(file))
    image = folder.with_suffix(".binpb")
    run("buf", "build", folder, "-o", image, *flags)
    return image


def root(schema: Schema) -> str:
    return schema.full_name(schema.types[0])


def expected(old: Schema, new: Schema, findings: list[Any]) -> tuple[set[str], set[str]]:
    """The rules that Kelda must report, and the intended differences that turn buf's findings into them."""
    if root(old) != root(new):
        return {"MESSAGE_NO_DELETE"}, {ROOT}
    before, after = old.reached(), new.reached()
    shared = before.keys() & after.keys()
    rules, differences = set(), set()
    for finding in findings:
        owner, _ = list(new.lines(Path(finding["path"]).stem))[finding["start_line"] - 1]
        if finding["type"] == "FILE_SAME_PACKAGE":
            differences.add(PACKAGE)
        elif owner and owner not in shared:
            differences.add(UNREACHED)
        else:
            rules.add(finding["type"])
    for name in shared:
        kept = {member.number for member in new.extensions(after[name])}
        if any(member.number not in kept for member in old.extensions(before[name])):
            rules.add("EXTENSION_NO_DELETE")
            differences.add(EXTENSION)
    return rules, differences


def compare(driver: str, seeds: range, counts: Counter[str]) -> None:
    pairs = [pair(seed) for seed in seeds]
    findings = defaultdict(list)
    with tempfile.TemporaryDirectory() as folder:
        before = build(Path(folder, "old"), [old for old, _ in pairs], "--exclude-source-info")
        after = build(Path(folder, "new"), [new for _, new in pairs])
        for finding in run("buf", "breaking", after, "--against", before, "--config", CONFIG, "--error-format=json"):
            findings[Path(finding["path"]).parent.name].append(finding)
        answers = run(driver, before, after, text="".join(f"{root(old)} {root(new)}\n" for old, new in pairs))
    for (old, new), breaches in zip(pairs, answers, strict=True):
        rules, differences = expected(old, new, findings[old.case])
        counts.update([*rules, *(differences or ["same as buf"]), "refused" if breaches else "accepted"])
        if rules != {breach["rule"] for breach in breaches}:
            counts["wrong"] += 1
            print(f"{old.case}: expected {sorted(rules)}\nbuf: {findings[old.case]}\nKelda: {breaches}")
            for file in old.packages:
                print(*difflib.unified_diff(old.text(file).splitlines(), new.text(file).splitlines()), sep="\n")


def main(driver: str, cases: int = CASES, first_seed: int = 0) -> None:
    counts: Counter[str] = Counter()
    seeds = range(first_seed, first_seed + cases)
    for start in range(0, cases, CASES_PER_RUN):
        compare(driver, seeds[start : start + CASES_PER_RUN], counts)
        if counts["wrong"]:
            sys.exit(f"Kelda disagrees with buf on {counts['wrong']} mutations")
    for name, count in sorted(counts.items()):
        print(f"{count:6} {name}")
    listed = run("buf", "config", "ls-breaking-rules", "--configured-only", "--config", CONFIG, "--format=json")
    # A topic has no services, and only editions give an enum value a JSON name.
    exempt = ("RPC_", "ENUM_VALUE_SAME_JSON_NAME", "FILE_SAME_PACKAGE")
    wanted = [rule["id"] for rule in listed if not rule["id"].startswith(exempt)]
    unseen = [name for name in [*wanted, ROOT, EXTENSION, UNREACHED, PACKAGE, "accepted"] if not counts[name]]
    if unseen and cases >= CASES:
        sys.exit(f"no mutation has tested {unseen}")
    print(f"Kelda agrees with buf on {cases} mutations, apart from the intended differences")


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
