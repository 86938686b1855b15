"""Runs the first section of docs/use/kafka.md, and the README's commands for kcat, on free ports."""

import os
import re
from pathlib import Path

from brokers import start_alone
from conformance import require
from programs import ROOT, output_of


async def run(kelda: Path) -> None:
    server, brokers = await start_alone(kelda, "dev", "--kafka", "--ephemeral")
    sections = (ROOT / "docs/use/kafka.md").read_text().split("\n## ")
    Path("kafka.md").write_text("\n## ".join(sections[:2]))
    variables = {"KELDA_SERVER": server, "BROKERS": brokers, "PATH": f"{kelda.parent}:{os.environ['PATH']}"}
    await output_of(ROOT / "tests/outside/cookbook.sh", os.path.relpath("kafka.md", ROOT), variables=variables)

    await output_of(kelda, "topic", "delete", "greetings", "--yes", variables=variables)
    commands = re.findall(r"(?s)## Kafka's clients.*?```sh\n(.*?)```", (ROOT / "README.md").read_text())[0]
    commands = commands.replace("127.0.0.1:8080", server).replace("127.0.0.1:9092", brokers)
    printed = await output_of("bash", "-ec", commands)
    require("from kcat" in printed, f"the README's commands printed: {printed}")
