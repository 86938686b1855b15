from collections.abc import AsyncIterator, Iterator

import pytest
from broker import Broker

import kelda


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker() as broker:
        yield broker


@pytest.fixture
async def client(broker: Broker) -> AsyncIterator[kelda.Client]:
    async with kelda.Client(broker.address) as client:
        yield client
