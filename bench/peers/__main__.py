"""Measures Kelda beside NATS, Kafka, Redis, RabbitMQ and etcd, and writes the figures to bench/results."""

import argparse
import os
import shutil
import signal
import sys
from pathlib import Path

import interference_parts
import kafka_parts
import libraries
import report
import runner
import table_parts
import tier_parts
import transaction_parts
import watch_parts
from loads import LOADS, SYSTEMS
from programs import CLIENTS, HERE, TARGET
from servers import KAFKA_SETTINGS, KAFKA_TABLE_SETTINGS, KAFKA_TRANSACTION_SETTINGS, Servers

# The data of one run is deleted before the next. No broker here writes faster than this.
BYTES_PER_SECOND_MAX = 2e9
# The cases that have parts, with their settings of Kafka.
IN_PARTS = {
    "tables": (table_parts.PARTS, KAFKA_TABLE_SETTINGS),
    "kafka": (kafka_parts.PARTS, KAFKA_SETTINGS),
    "transactions": (transaction_parts.PARTS, KAFKA_TRANSACTION_SETTINGS),
    "interference": (interference_parts.PARTS, KAFKA_SETTINGS),
    "tiering": (tier_parts.PARTS, ""),
    "watches": (watch_parts.PARTS, ""),
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -B bench/peers", description=__doc__)
    cases = sorted({load.case for load in LOADS})
    parser.add_argument("--kelda", type=Path, required=True, metavar="BINARY", help="a release build of kelda")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--case", type=int, choices=cases, nargs="+", action="extend", help="default: all")
    kind.add_argument(
        "--libraries",
        choices=report.LANGUAGES,
        nargs="*",
        help="measure the client libraries of these languages, or of all, in place of the cases",
    )
    for name, (parts, _) in IN_PARTS.items():
        kind.add_argument(f"--{name}", choices=parts, nargs="*", help=f"measure these parts of the case {name}, or all")
    parser.add_argument("--keys", type=int, default=1_000_000, help="of a table (default: 1,000,000)")
    parser.add_argument("--watchers", type=int, default=50_000, help="of the case watches (default: 50,000)")
    parser.add_argument("--earlier", type=Path, metavar="BINARY", help="the build beside which the part plain runs")
    parser.add_argument("--system", choices=SYSTEMS, nargs="+", action="extend", help="default: all")
    parser.add_argument("--seconds", type=float, default=3, help="of each run; backlogs grow with it (default: 3)")
    parser.add_argument("--repeat", type=int, default=3, help="runs of each figure (default: 3)")
    parser.add_argument("--jvm-warm-ups", type=int, default=5, help="uncounted runs of a load on Kafka (default: 5)")
    parser.add_argument("--disk", type=Path, default=TARGET, help="directory on the disk to measure")
    parser.add_argument("--results", default=HERE.parent / "results", help="directory of the result; - only prints")
    arguments = parser.parse_args()
    if arguments.seconds <= 0 or arguments.repeat < 1:
        parser.error("--seconds and --repeat must be above 0")
    if arguments.watchers < watch_parts.FAN_OUT_PART:
        parser.error(f"--watchers must be at least {watch_parts.FAN_OUT_PART}")
    if not arguments.kelda.is_file():
        parser.error(f"{arguments.kelda} does not exist: run `cargo build --release -p kelda-cli`")
    TARGET.mkdir(exist_ok=True)
    needed = BYTES_PER_SECOND_MAX * (1 + arguments.seconds)
    if not arguments.disk.is_dir() or shutil.disk_usage(arguments.disk).free < needed:
        parser.error(f"--disk must be a directory with {needed / 1e9:.0f} GB of free space")
    systems = arguments.system or SYSTEMS
    arguments.in_parts = next((name for name in IN_PARTS if getattr(arguments, name) is not None), None)
    if arguments.in_parts:
        parts, _ = IN_PARTS[arguments.in_parts]
        arguments.turns = {it: parts[it] for it in parts if it in (getattr(arguments, arguments.in_parts) or parts)}
        if arguments.system or not 1000 <= arguments.keys <= 2_000_000:
            parser.error(f"--{arguments.in_parts} takes no --system, and 1,000 to 2,000,000 --keys")
        if "plain" in arguments.turns and not (arguments.earlier and arguments.earlier.is_file()):
            parser.error("the part plain needs a release build as --earlier; or name the other parts")
    elif arguments.libraries is None:
        loads = [load for load in LOADS if load.case in (arguments.case or cases)]
        arguments.turns = [(load, system) for load in loads for system in load.systems if system in systems]
    else:
        languages = arguments.libraries or report.LANGUAGES
        arguments.turns = [client for client in CLIENTS if client.language in languages and client.system in systems]
    if not arguments.turns:
        parser.error("none of these systems takes part in these cases")
    return arguments


def main() -> int:
    """Returns 1 if a system has failed. A missed goal is no failure."""
    arguments = parse_arguments()
    # The broker runs with its defaults, whatever the shell has set.
    for name in [name for name in os.environ if name.startswith(("KELDA_", "OTEL_"))]:
        del os.environ[name]
    # Unwinding ends the brokers and deletes their data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    run, kafka_settings = runner.run, KAFKA_SETTINGS
    if arguments.in_parts:
        run, kafka_settings = table_parts.run, IN_PARTS[arguments.in_parts][1]
    elif arguments.libraries is not None:
        # The libraries are also measured with Kafka's defaults, so there only a topic asks for the fsync.
        run, kafka_settings = libraries.run, ""
    with Servers(arguments.kelda.resolve(), arguments.disk.resolve(), kafka_settings) as servers:
        storage_format = servers.storage_format()
        measures, faults = run(servers, arguments)
    print(*map(report.line, measures), *(f"FAILED: {it}" for it in faults), sep="\n")
    if arguments.results != "-" and measures:
        report.write(arguments, storage_format, measures, faults)
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
