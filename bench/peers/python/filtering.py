"""Counts the large orders of a topic, for `kelda-bench typed`. With an empty filter, the broker sends all records."""

import asyncio
import json
import sys
import time

# The linters run without the packages of the benchmark.
from google.protobuf import descriptor_pb2, message_factory  # type: ignore[import, unused-ignore]
from kelda import Client  # type: ignore[import-not-found]

TOTAL_ABOVE = 9900


async def main(address: str, topic: str, expression: str) -> None:
    async with Client(address) as client:
        schema = (await client.admin.get_schema(topic)).version.schema
        files = descriptor_pb2.FileDescriptorSet.FromString(schema.descriptor_set).file
        parse = message_factory.GetMessages(files)[schema.message_name].FromString
        matches, start = 0, time.perf_counter()
        async with client.reader(topic, filter=expression) as reader:
            async for record in reader:
                if parse(record.value).total > TOTAL_ABOVE:
                    matches += 1
        print(json.dumps([matches, time.perf_counter() - start]))


asyncio.run(main(*sys.argv[1:]))
