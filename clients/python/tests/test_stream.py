import asyncio
import math
from collections.abc import Iterator

import grpc
import pytest
from broker import Broker, status
from google.protobuf.message import Message

import kelda
from kelda import errors
from kelda._net.stream import Stream
from kelda.v1.produce_service_pb2 import ProduceStreamRequest, ProduceStreamResponse


async def test_a_failed_write_does_not_hide_why_the_stream_has_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    def fence(
        broker: Broker, requests: Iterator[Message], context: grpc.ServicerContext
    ) -> Iterator[Message]:
        yield ProduceStreamResponse()
        next(requests)
        broker._abort(context, status(errors.ProducerFencedError))

    monkeypatch.setattr(Broker, "_produce", fence)
    with Broker() as broker:
        async with kelda.Client(broker.address) as client:
            node = await client._transport.nodes.pick(math.inf)
            call = node.produce.ProduceStream()
            stream = Stream(node, call, 0)
            # Until a poll takes this message, no read sees the status.
            await stream._reading
            stream.send(ProduceStreamRequest())
            await call.code()
            with monkeypatch.context() as patch:
                # The race: a write begins after the end of the stream, but before the event loop knows of it.
                patch.setattr(call, "done", lambda: False)
                stream.send(ProduceStreamRequest())
                assert stream._writing is not None
                await stream._writing
            assert stream.poll() is not None
            with pytest.raises(errors.ProducerFencedError):
                await stream.receive(math.inf)


@pytest.mark.parametrize("kind", ["producer", "member"])
async def test_a_stream_that_is_denied_before_its_hello_is_not_tried_again(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def deny(broker: Broker, _requests: Iterator[Message], context: grpc.ServicerContext) -> None:
        broker.calls.append(ProduceStreamRequest())
        context.abort(grpc.StatusCode.PERMISSION_DENIED, "denied")

    for method in "_produce", "_subscribe":
        monkeypatch.setattr(Broker, method, deny)
    with Broker() as broker:
        async with kelda.Client(broker.address) as client:
            # The denial races with the write of the hello, and wins only now and then.
            for attempts in range(1, 201):
                member = client.member(lambda _: asyncio.sleep(0), group="g", topics="t")
                with pytest.raises(kelda.KeldaError) as raised:
                    await (member if kind == "member" else client.producer("t"))
                assert (raised.value.code, len(broker.calls)) == (grpc.StatusCode.PERMISSION_DENIED, attempts)
