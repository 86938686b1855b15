"""Follows the changes of a cluster."""

import asyncio
from collections.abc import AsyncIterator
from functools import partial

from kelda._log import Wait
from kelda._net.backoff import Backoff
from kelda._net.nodes import Node
from kelda._net.silence import Patience
from kelda._net.stream import Stream
from kelda._net.transport import Transport
from kelda.errors import KeldaError
from kelda.v1.cluster_service_pb2 import WatchClusterRequest, WatchClusterResponse

WatchStream = Stream[WatchClusterRequest, WatchClusterResponse]

_REQUEST = WatchClusterRequest(heartbeat_interval_ms=2000)
_SILENCE_MAX = 3 * _REQUEST.heartbeat_interval_ms / 1000


async def watch(transport: Transport) -> AsyncIterator[WatchClusterResponse]:
    """Yields whole states and changes, across streams."""
    backoff, wait, timeout = Backoff(), Wait("the watch of the cluster"), transport.timeout
    slowness = Patience()
    while True:
        stream, message = await transport.repeat(
            partial(_open, transport), backoff, wait=wait, timeout=timeout
        )
        timeout = transport.patience
        whole = WatchClusterResponse()
        try:
            while True:
                if message.HasField("state") or message.HasField("change"):
                    whole.MergeFrom(message)
                    if not (message.state.more or message.change.more):
                        (whole.state if whole.HasField("state") else whole.change).more = False
                        yield whole
                        whole = WatchClusterResponse()
                # Each stream begins with a state, so that proves nothing.
                if not message.HasField("state"):
                    backoff.reset()
                    wait.succeeded()
                message = await stream.expect(_SILENCE_MAX, slowness)
        except KeldaError as error:
            if (pause := backoff.pause(error, timeout)) is None:
                raise
            wait.failed(error)
        finally:
            stream.cancel()
        await asyncio.sleep(pause)


async def _open(
    transport: Transport, node: Node, deadline: float
) -> tuple[WatchStream, WatchClusterResponse]:
    return await transport.open(
        node, deadline, lambda metadata: node.cluster.WatchCluster(_REQUEST, metadata=metadata)
    )
