"""Kafka's own tools print what they print on Kafka."""

import json
import re
from pathlib import Path

from brokers import Kelda
from conformance import all_of, machine, require
from drivers import KCAT
from programs import install, java

# The classes that the scripts kafka-NAME.sh start.
CLASSES = {
    "topics": "org.apache.kafka.tools.TopicCommand",
    "configs": "org.apache.kafka.tools.ConfigCommand",
    "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "producer-perf-test": "org.apache.kafka.tools.ProducerPerformance",
    "consumer-perf-test": "org.apache.kafka.tools.ConsumerPerformance",
    "get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
}


class Tools:
    def __init__(self, brokers: str) -> None:
        self.brokers = brokers

    async def expect(self, line: str, *patterns: str, stdin: bytes = b"", fails: bool = False) -> str:
        """Runs a tool, and looks for each pattern in its output, in which one space stands for any white space."""
        name, *arguments = line.split()
        command = *java("kafka", CLASSES[name], log="error"), "--bootstrap-server", self.brokers, *arguments
        code, output, errors = await machine.run(*command, stdin=stdin)
        text = f"{output.decode()}\n{errors}"
        # Some tools end with 0 after an error.
        require(fails == bool(code or "Exception" in text), f"{line} ended with {code}:\n{text}")
        for pattern in patterns:
            require(re.search(pattern, " ".join(text.split())), f"{line} did not print '{pattern}':\n{text}")
        return text

    async def topics(self) -> None:
        await self.expect("topics --create --topic load --partitions 2 --config retention.ms=3600000", "Created topic")
        await self.expect("topics --create --topic load", "TopicExistsException", fails=True)
        await self.expect("topics --alter --topic load --partitions 3")
        change = "--add-config retention.bytes=1073741824 --delete-config retention.ms"
        await self.expect(f"configs --alter --topic load {change}", "Completed updating")
        settings = await self.expect("configs --describe --topic load", "retention.bytes=1073741824")
        require("retention.ms" not in settings, f"a deleted setting is still there:\n{settings}")
        await self.expect(
            "topics --describe --topic load", "PartitionCount: 3", r"Partition: 2 Leader: \d+ Replicas: \d"
        )
        load = "--num-records 5000 --record-size 1000 --throughput -1"
        await self.expect(f"producer-perf-test --topic load {load}", r"5000 records sent.*99\.9th")
        await self.expect("consumer-perf-test --topic load --num-records 5000 --timeout 60000", ", 5000, ")
        await self.expect("topics --delete --topic load")

    async def groups(self) -> None:
        await self.expect("topics --create --topic notes --partitions 1", "Created topic")
        await self.expect("console-producer --topic notes", stdin=b"one\ntwo\nthree\n")
        await self.expect("console-consumer --topic notes --group readers --from-beginning --max-messages 2", "one two")
        group = "consumer-groups --group readers"
        await self.expect(f"{group} --describe", "no active members", "readers notes 0 2 3 1 ")
        await self.expect(f"{group} --reset-offsets --topic notes --shift-by -1 --execute", "readers notes 0 1")
        member = await KCAT.consumer(self.brokers, "notes", "readers")
        await member.until("it reads from the new position", lambda: member.lines() == ["two", "three"])
        await self.expect(f"{group} --describe --members --verbose", r"/127\.0\.0\.1 rdkafka 1 .*notes:0")
        await self.expect("consumer-groups --list --state", "readers Stable")
        await self.expect(f"{group} --delete", "GroupNotEmptyException", fails=True)
        await member.stop()
        await self.expect(f"{group} --delete", "was successful")
        Path("cut.json").write_text(json.dumps({"partitions": [{"topic": "notes", "partition": 0, "offset": 2}]}))
        await self.expect("delete-records --offset-json-file cut.json", "low_watermark: 2")
        await self.expect("get-offsets --topic notes --time earliest", "notes:0:2")


async def run(kelda: Path) -> None:
    install("kafka")
    tools = Tools((await Kelda(kelda).start()).brokers)
    await all_of(tools.topics(), tools.groups())
    await tools.expect("topics --list --exclude-internal", "^notes$")
