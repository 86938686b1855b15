"""Counts what a node does for each record, under callgrind, and compares that with bench/counts.tsv."""

import argparse
import csv
import json
import os
import re
import sys
import tempfile
from pathlib import Path

from brokers import free_port, listening
from programs import HERE, TARGET
from runner import INSTALL_SECONDS_MAX, output_of
from servers import Command, kelda
from summary import Figures

RECORDED = HERE.parent / "counts.tsv"
# The numbers of records are fixed, so that each run has the same checkpoints.
LOADS = {
    "a lone record": "-workload lockstep -least-records 3000",
    "a job": "-workload lone-job -least-records 800",
    "200 connections": "-workload lockstep -callers 200 -connections 200 -bytes 50 -least-records 12000",
    "1,000 partitions": "-workload lockstep -callers 200 -routing turn -partitions 1000 -least-records 18000",
}
COLUMNS = ("instructions", "allocations", "system calls", "syncs")
# The functions whose calls are counted. Rust's allocations pass the first ones, whatever the allocator.
CALLS = {
    "allocations": re.compile(r"__rustc::__rust_(alloc|alloc_zeroed|realloc)"),
    "syncs": re.compile(r"f(data)?sync"),
}
TOLERANCE = 1.03
LEAST_PART = 0.5
LOAD_SECONDS_MAX = 240
# The client turns the instrumentation on, so that the start of the node takes little time.
CALLGRIND = "valgrind --tool=callgrind --instr-atstart=no --collect-systime=yes --compress-strings=no --fair-sched=yes"
# On one core with the client, the node runs only while the client waits.
STEADY = ["chrt", "--idle", "0", "env", f"LD_PRELOAD={TARGET}/steady.so"]


def totals(profile: str) -> Figures:
    """The counts of a profile in callgrind's format."""
    fields = dict(re.findall(r"^(events|totals): (.*)", profile, re.MULTILINE))
    events = dict(zip(fields["events"].split(), map(float, fields["totals"].split()), strict=False))
    # The line after that of a call has its position, and then all that it has cost.
    for costs in re.findall(r"^cfn=uncounted_.*\ncalls=.*\n\S+ (.*)", profile, re.MULTILINE):
        for event, cost in zip(events, costs.split(), strict=False):
            events[event] -= float(cost)
    counts = {"instructions": events["Ir"], "system calls": events["sysCount"]}
    # A mark such as '2 follows the name of a function that callgrind takes to be recursive.
    calls = re.findall(r"^cfn=([^'@\n]*).*\ncalls=(\d+)", profile, re.MULTILINE)
    return counts | {name: sum(int(count) for to, count in calls if it.fullmatch(to)) for name, it in CALLS.items()}


def count(binary: Path, flags: str, profiles: Path) -> Figures:
    """Runs a load on a new node, and returns the counts for one record."""
    with tempfile.TemporaryDirectory(dir=TARGET) as name:
        port, output = free_port(), Path(name, "callgrind.out")
        callgrind = [*CALLGRIND.split(), f"--callgrind-out-file={output}"]
        node: Command = [*STEADY, *callgrind, *kelda(binary, Path(name, "data"), port)]
        with listening(node, port) as process:
            flags += f" -callgrind -address 127.0.0.1:{port} -pid {process.pid} -seconds 0"
            records = json.loads(output_of([TARGET / "go-peers", *flags.split()], LOAD_SECONDS_MAX))["records"]
        profile = output.with_name(f"{output.name}.1").rename(profiles)
    counts = totals(profile.read_text())
    if missing := [column for column in COLUMNS if not counts[column]]:
        raise SystemExit(f"{profile} has no {' and no '.join(missing)}: the binary needs its symbols")
    return {column: float(f"{counts[column] / records:.4g}") for column in COLUMNS}


def deviations(recorded: dict[str, Figures], counted: dict[str, Figures]) -> list[str]:
    """The counts that are worse than the recorded ones, or so much lower that their counter may be broken."""
    return [
        f"{load}: {value:g} {column}, and {recorded[load][column]:g} are recorded"
        for load, counts in counted.items()
        for column, value in counts.items()
        if not LEAST_PART <= value / recorded[load][column] <= TOLERANCE
    ]


def row(load: str, counts: Figures) -> str:
    return "\t".join([load, *(f"{counts[column]:g}" for column in COLUMNS)])


def main() -> int:
    """Returns 1 if a count deviates from the recorded one."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="kelda, built with the profile `measure` and CARGO_INCREMENTAL=0")
    parser.add_argument("--record", action="store_true", help=f"write the counts to {RECORDED.name}")
    arguments = parser.parse_args()
    output_of(["make", "-sC", HERE, "go-peers", "target/steady.so"], INSTALL_SECONDS_MAX)
    cores = os.sched_getaffinity(0)
    heading, counted = "\t".join(["load", *COLUMNS]), {}
    print(heading)
    for number, (load, flags) in enumerate(LOADS.items(), 1):
        # Only the lone record varies more on one core, where the end of a time slice adds a turn of Raft.
        os.sched_setaffinity(0, cores if load == "a lone record" else {max(cores)})
        counted[load] = count(arguments.binary.resolve(), flags, TARGET / f"callgrind.out.{number}")
        print(row(load, counted[load]), flush=True)
    if arguments.record:
        RECORDED.write_text("\n".join([heading, *(row(*it) for it in counted.items())]) + "\n")
        return 0
    rows = csv.DictReader(RECORDED.read_text().splitlines(), delimiter="\t")
    found = deviations({it["load"]: {column: float(it[column]) for column in COLUMNS} for it in rows}, counted)
    for line in found:
        print(f"FAILED: {line}", file=sys.stderr)
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
