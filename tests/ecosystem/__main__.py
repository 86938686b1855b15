"""Runs programs that were written for Kafka against Kelda."""

import argparse
from pathlib import Path

from programs import run
from suites import clients, connect, franz, mirror, page, streams, tools

SUITES = {
    "page": page.run,
    "two-clients": clients.run_two,
    "clients": clients.run,
    "tools": tools.run,
    "connect": connect.run,
    "streams": streams.run,
    "mirror": mirror.run,
    "franz": franz.run,
    "franz-full": franz.run_full,
}

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("kelda", type=Path, help="the binary")
parser.add_argument("suites", nargs="+", choices=SUITES)
arguments = parser.parse_args()
for name in arguments.suites:
    run(SUITES[name](arguments.kelda.resolve()))
    print(f"{name}: passed", flush=True)
