"""Ten common tasks. Start `kelda dev`, then run this file."""

import asyncio
import os
import uuid

import kelda

SERVER = os.environ.get("KELDA_SERVER", "127.0.0.1:8080")


async def write(client: kelda.Client, topic: str) -> None:
    # task: create-topic
    await client.admin.create_topic(topic, partitions=3)
    # end task

    # task: produce
    async with client.producer(topic) as producer:
        delivery = await producer.send(b"first order", key=b"alice")
        receipt = await delivery
        print(f"partition {receipt.partition}, offset {receipt.offset}")
    # end task

    # task: produce-many
    async with client.producer(topic, compression="zstd") as producer:
        for number in range(100):
            await producer.send(b"order %d" % number, key=b"customer %d" % (number % 10))
        await producer.flush()
    # end task


async def read(client: kelda.Client, topic: str) -> None:
    # task: read
    async with client.reader(topic) as reader:
        async for record in reader:
            print(record.partition, record.offset, record.value)
        saved = str(reader.position)
    # end task

    async with client.producer(topic) as producer:
        await producer.send(b"", key=b"alice")  # The members below stop at this empty order.

    # task: resume
    async with client.reader(topic, start=kelda.Position.parse(saved), follow=True) as reader:
        async for record in reader:
            print("resumed at offset", record.offset)
            break
    # end task


async def consume(client: kelda.Client, topic: str) -> None:
    # task: log-member
    async def audit(record: kelda.Record) -> None:
        print("audited", record.partition, record.offset)
        if not record.value:
            member.stop()

    async with client.member(audit, group=f"{topic}-audit", topics=topic) as member:
        await member.wait()
    # end task

    # task: queue-worker
    async def ship(record: kelda.Record) -> None:
        if not record.value:
            worker.stop()
            raise kelda.RejectError("the order is empty")
        print("shipped", record.value, "in attempt", record.attempt)

    async with client.member(
        ship, group=f"{topic}-ship", topics=topic, mode="queue", concurrency=8
    ) as worker:
        await worker.wait()
    # end task


async def handle_errors(client: kelda.Client, topic: str) -> None:
    # task: errors
    try:
        await client.admin.create_topic(topic)
    except kelda.errors.TopicExistsError as error:
        print(error.metadata["topic"], "exists already")
    except kelda.KeldaError as error:
        print(error.code, error.reason, error.retryable, error.retry_after)
    # end task


async def connect_securely() -> None:
    # task: tls-and-token
    tls = kelda.Tls(ca_file="ca.crt")
    async with kelda.Client("kelda.example.com:8080", tls=tls, token_file="token") as client:
        print(await client.admin.list_topics())
    # end task


async def main() -> None:
    topic = f"python-tasks-{uuid.uuid4().hex[:8]}"
    # task: connect
    async with kelda.Client(SERVER) as client:  # One address, or several.
        print(len(await client.admin.list_nodes()), "nodes")
        # end task
        await write(client, topic)
        await read(client, topic)
        await consume(client, topic)
        await handle_errors(client, topic)
        await client.admin.delete_topic(topic)


if __name__ == "__main__":
    asyncio.run(main())
