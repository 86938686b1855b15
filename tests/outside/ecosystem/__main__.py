"""Runs programs that were written for Kafka against Kelda."""

import argparse
from functools import partial
from pathlib import Path

from programs import run
from suites import clients, connect, franz, mirror, outbox, page, streams, tools, transactions

SUITES = {
    "page": page.run,
    "two-clients": clients.run_two,
    "clients": clients.run,
    "tools": tools.run,
    "connect": connect.run,
    "connect-once": partial(connect.run, exactly_once=True),
    "streams": streams.run,
    "streams-once": partial(streams.run, exactly_once=True),
    "transactions": transactions.run,
    "mirror": mirror.run,
    "outbox": outbox.run,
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
