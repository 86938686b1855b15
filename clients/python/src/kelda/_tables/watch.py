"""Follows the changes of keys."""

import asyncio
from collections.abc import AsyncGenerator
from functools import partial

from kelda._log import Wait
from kelda._net.backoff import Backoff
from kelda._net.nodes import Node
from kelda._net.silence import Patience
from kelda._net.stream import Stream
from kelda._net.transport import Transport
from kelda._tables.entry import Current, Entry, to_entry
from kelda.errors import KeldaError
from kelda.v1.table_service_pb2 import WatchKeysRequest, WatchKeysResponse

_SILENCE_MAX = 15.0


async def watch(transport: Transport, request: WatchKeysRequest) -> AsyncGenerator[Entry | Current]:
    """Yields the entries of one stream after another."""
    backoff, wait, is_current = Backoff(), Wait(f"the watch of {request.topic}"), False
    attempt, slowness = partial(_open, transport, request), Patience()
    stream, message = await transport.repeat(attempt, backoff, wait=wait)
    try:
        while True:
            request.resume_token = message.resume_token
            for entry in message.entries:
                yield to_entry(entry, request.topic)
            if message.current and not is_current:
                is_current = True
                yield Current()
            try:
                message = await stream.expect(_SILENCE_MAX, slowness)
            except KeldaError as error:
                stream.cancel()
                if (pause := backoff.pause(error, transport.patience)) is not None:
                    wait.failed(error)
                    await asyncio.sleep(pause)
                elif not transport.outlasts(error):
                    raise
                stream, message = await transport.resume(attempt, backoff, wait)
            else:
                backoff.reset()
                wait.succeeded()
    finally:
        stream.cancel()


async def _open(
    transport: Transport, request: WatchKeysRequest, node: Node, deadline: float
) -> tuple[Stream[WatchKeysRequest, WatchKeysResponse], WatchKeysResponse]:
    return await transport.open(
        node, deadline, lambda metadata: node.tables.WatchKeys(request, metadata=metadata)
    )
