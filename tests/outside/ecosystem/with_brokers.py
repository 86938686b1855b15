"""Runs a command with new brokers, whose addresses are in KELDA_BROKERS, KELDA_SERVER (gRPC) and KAFKA_BROKERS."""

import argparse
from pathlib import Path

from brokers import Kelda, start_alone, start_kafka
from conformance import machine, require
from programs import run


async def main(arguments: argparse.Namespace, directory: Path) -> None:
    variables = {}
    if arguments.kafka:
        variables["KAFKA_BROKERS"] = await start_kafka(*arguments.setting)
    if arguments.kelda and arguments.nodes == 1:
        server, brokers = await start_alone(directory / arguments.kelda, "serve", *arguments.option)
        variables |= {"KELDA_SERVER": server, "KELDA_BROKERS": brokers}
    elif arguments.kelda:
        cluster = await Kelda(directory / arguments.kelda, *arguments.option).start()
        variables |= {"KELDA_SERVER": ",".join(cluster.addresses), "KELDA_BROKERS": cluster.brokers}
    command = await machine.spawn(*arguments.command, cwd=directory, variables=variables)
    require(await command.wait() == 0, " ".join(arguments.command))


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--kelda", type=Path, help="start Kelda from this binary")
parser.add_argument("--nodes", type=int, choices=(1, 3), default=1)
parser.add_argument("--option", action="append", default=[], help="a flag of kelda serve")
parser.add_argument("--kafka", action="store_true", help="start one broker of Kafka")
parser.add_argument("--setting", action="append", default=[], help="a setting of Kafka, as NAME=VALUE")
parser.add_argument("command", nargs="+")
run(main(parser.parse_args(), Path.cwd()))
