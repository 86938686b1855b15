"""Tokens and lists of servers as people type and save them."""

from pathlib import Path

import pytest
from broker import Broker

import kelda

SAVED = "\ufeff secret \r\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
async def test_a_token_file_is_read_as_the_clean_one(broker: Broker, tmp_path: Path, encoding: str) -> None:
    broker.token = "secret"
    (file := tmp_path / "token").write_bytes(SAVED.encode(encoding))
    async with kelda.Client(broker.address, token_file=file) as client:
        assert await client.admin.list_topics()
        broker.token = "renewed"
        file.write_bytes(SAVED.replace("secret", "renewed").encode(encoding))
        assert await client.admin.list_topics()


async def test_a_token_is_read_as_the_clean_one(broker: Broker) -> None:
    broker.token = "secret"
    async with kelda.Client(broker.address, token=SAVED) as client:
        assert await client.admin.list_topics()


@pytest.mark.parametrize("typed", [["{a}, {b},"], ["\ufeff{a}\r\n{b}\r\n"], ["\ufeff{a}\r", " {b} ", ""]])
async def test_a_list_of_servers_is_read_as_the_clean_one(broker: Broker, typed: list[str]) -> None:
    with Broker() as other:
        lists = [each.format(a=broker.address, b=other.address) for each in typed]
        for servers in lists, ",".join(lists):
            async with kelda.Client(servers) as client:
                assert await client.admin.list_topics()
                addresses = [node.address for node in client._transport.nodes._nodes]
                assert addresses == [broker.address, other.address]
