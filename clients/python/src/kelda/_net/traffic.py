"""Tells whether a slow link is at work, although a stream gets no message.

gRPC shows no bytes. But it pings only a connection on which it has read nothing for a while, and its channelz
counts those pings. So bytes arrive while that count stands, and they are many if a probe waits behind them.
"""

import json
import math
from collections.abc import Callable, Iterator
from time import monotonic
from typing import Any
from urllib.parse import unquote

import grpc

KEEPALIVE_TIME = 2.5
PING_TIMEOUT = 3.5
# Seconds between the questions of a caller who waits.
LOOK_INTERVAL = 0.5
# After a longer gap between two looks, this process may have been frozen.
_GAP_MAX = 4 * LOOK_INTERVAL
# A probe on a free LAN takes fewer seconds.
_QUEUED = 0.1


class Traffic:
    """Watches the connections to one address, but only while somebody asks."""

    def __init__(self, address: str, start_probe: Callable[[], grpc.aio.Call]) -> None:
        self.moved_at = -math.inf
        self.ping_timeout = PING_TIMEOUT
        self._address = address
        self._start_probe = start_probe
        self._probe: _Probe | None = None
        # For each connection: its pings, and when it was last seen to send one.
        self._pings: dict[str, tuple[int, float]] = {}
        self._began_at = self._looked_at = -math.inf
        self._is_busy = False

    def is_moving(self) -> bool:
        """Whether a slow link carries bytes. That shows only to a caller who asks for some seconds."""
        return self.may_be_moving() and self.moved_at == self._looked_at

    def may_be_moving(self) -> bool:
        """Also true while it is too early for the ping that would deny it."""
        if (now := monotonic()) >= self._looked_at + LOOK_INTERVAL / 2:
            self._look(now)
        return self._is_busy

    def _look(self, now: float) -> None:
        if now >= self._looked_at + _GAP_MAX:
            if self._probe is not None:
                self._probe.call.cancel()
            self._began_at, self._pings, self._probe = now, {}, None
        self._looked_at = now
        # A ping without an answer is followed by no other, until it ends the connection.
        has_bytes = now >= self._last_ping(now) + self.ping_timeout
        self._is_busy = self._is_queued(now) and has_bytes
        if self._is_busy and now > self._began_at + KEEPALIVE_TIME + LOOK_INTERVAL / 2:
            self.moved_at = now

    def _last_ping(self, now: float) -> float:
        """Returns when the connection that has gone longest without a ping was seen to send one."""
        known, self._pings = self._pings, {}
        for name, count in count_pings(self._address).items():
            before, pinged_at = known.get(name, (count, -math.inf))
            self._pings[name] = count, pinged_at if count == before else now
        return min((pinged_at for _, pinged_at in self._pings.values()), default=now)

    def _is_queued(self, now: float) -> bool:
        is_slow = self._probe is not None and self._probe.is_slow(now)
        # The answers of more frequent probes would keep the pings away.
        if self._probe is None or now > self._probe.ended_at + PING_TIMEOUT:
            self._probe = _Probe(self._start_probe(), now)
        return is_slow


class _Probe:
    def __init__(self, call: grpc.aio.Call, now: float) -> None:
        self.call = call
        self.started_at, self.ended_at = now, math.inf
        call.add_done_callback(self._end)

    def is_slow(self, now: float) -> bool:
        return min(self.ended_at, now) > self.started_at + _QUEUED

    def _end(self, _call: object) -> None:
        self.ended_at = monotonic()


def count_pings(address: str) -> dict[str, int]:
    """Returns the keepalive pings of each connection of this process to the address that has calls."""
    try:
        return {name: int(it.get("keepAlivesSent", 0)) for name, it in _sockets(address) if _has_calls(it)}
    # A connection has just closed, or this gRPC hides the functions. Then only messages are signs of life.
    except AttributeError, KeyError, ValueError:
        return {}


def _has_calls(socket: dict[str, Any]) -> bool:
    started, succeeded, failed = (
        int(socket.get(f"streams{it}", 0)) for it in ("Started", "Succeeded", "Failed")
    )
    return started > succeeded + failed


def _sockets(address: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """The package grpcio-channelz offers these functions only as a service."""
    core = grpc._cython.cygrpc  # type: ignore[attr-defined]
    for channel in _channels(core):
        if unquote(channel["data"]["target"]).endswith(f"/{address}"):
            for reference in channel.get("subchannelRef", ()):
                subchannel = json.loads(core.channelz_get_subchannel(int(reference["subchannelId"])))
                for name in (it["socketId"] for it in subchannel["subchannel"].get("socketRef", ())):
                    yield name, json.loads(core.channelz_get_socket(int(name)))["socket"]["data"]


def _channels(core: Any) -> Iterator[dict[str, Any]]:
    page = json.loads(core.channelz_get_top_channels(0))
    while channels := page.get("channel"):
        yield from channels
        if page.get("end"):
            return
        page = json.loads(core.channelz_get_top_channels(int(channels[-1]["ref"]["channelId"]) + 1))
