"""A TCP proxy that loses and cuts traffic, and remembers what it saw."""

import asyncio
import contextlib

import machine
from checks import cancel

UP, DOWN = "to the broker", "to the client"
REMEMBERED_BYTES = 4 << 20
DATA_FRAME = 0


async def read_frame(reader):
    """Returns a frame of HTTP/2."""
    head = await reader.readexactly(9)
    return head + await reader.readexactly(int.from_bytes(head[:3], "big"))


class Link:
    """One connection of a client."""

    def __init__(self, target, client):
        self.target, self.writers = target, [client]
        self.silent = False
        self.requests = bytearray()
        # A stream of bytes with a hole is of no use, so a direction that lost some loses all that follow.
        self.losing = set()
        # Ids of the streams that have carried data to the client, and of those that carry no more.
        self.streams, self.stalled = set(), set()

    def cut(self):
        for writer in self.writers:
            writer.transport.abort()


class Proxy:
    """Has one port for each target. Targets are known by their index. `stall` and `damage` need `frames`: HTTP/2 without TLS."""

    def __init__(self, target_ports, source, frames):
        self.target_ports, self.source, self.frames = target_ports, source, frames
        self.ports, self.links, self.servers, self.tasks = [], [], [], set()
        # Targets whose new connections are closed at once, and those whose new connections stay silent.
        self.refused, self.mute = set(), set()
        # Targets that have refused a connection.
        self.turned_away = set()
        # Two texts: clients get the second instead of the first.
        self.damage = None
        # Directions in which all connections lose their bytes.
        self.dropping = set()
        self.trigger = None
        self.passed, self.lost = {UP: 0, DOWN: 0}, {UP: 0, DOWN: 0}

    @property
    def addresses(self):
        return [f"127.0.0.1:{port}" for port in self.ports]

    async def start(self):
        while len(self.ports) < len(self.target_ports):
            port, target = machine.free_port(), len(self.ports)
            with contextlib.suppress(OSError):
                self.servers.append(await asyncio.start_server(self._acceptor(target), "127.0.0.1", port))
                self.ports.append(port)
        return self

    async def close(self):
        for server in self.servers:
            server.close()
        self.cut()
        await cancel(self.tasks)

    def cut(self):
        """Resets all connections."""
        for link in self.links:
            link.cut()

    def block(self):
        """Resets all connections, and takes no new ones."""
        self.refused = set(range(len(self.ports)))
        self.cut()

    def restore(self):
        """New connections work again."""
        self.refused, self.mute, self.dropping = set(), set(), set()

    def drop_answers_after(self, text):
        """Answers are lost once a client has sent this text. An earlier loss could make a slow client give up before it sends."""
        self.trigger = text.encode()

    def silence(self):
        """The present connections stay open, but never carry anything again, not even their end."""
        for link in self.links:
            link.silent = True

    def stall(self):
        """The present streams carry no more messages to the client. Pings and new streams work, as behind a proxy that hangs."""
        for link in self.links:
            link.stalled = set(link.streams)

    def count(self, text, target=None):
        """How many times clients have sent this text."""
        return sum(link.requests.count(text.encode()) for link in self.links if target in (None, link.target))

    def _acceptor(self, target):
        def accept(reader, writer):
            task = asyncio.ensure_future(self._serve(Link(target, writer), reader, writer))
            self.tasks.add(task)
            task.add_done_callback(self.tasks.discard)

        return accept

    async def _serve(self, link, from_client, to_client):
        if link.target in self.refused:
            self.turned_away.add(link.target)
            return link.cut()
        link.silent = link.target in self.mute
        self.links.append(link)
        try:
            port = self.target_ports[link.target]
            from_broker, to_broker = await asyncio.open_connection("127.0.0.1", port, local_addr=(self.source, 0))
        except OSError:
            return link.cut()
        link.writers.append(to_broker)
        await asyncio.gather(self._copy(link, UP, from_client, to_broker), self._copy(link, DOWN, from_broker, to_client))

    async def _next_frame(self, link, reader):
        while (frame := await read_frame(reader))[3] == DATA_FRAME:
            stream = frame[5:9]
            if stream not in link.stalled:
                link.streams.add(stream)
                return frame.replace(*self.damage) if self.damage else frame
            self.lost[DOWN] += len(frame)
        return frame

    async def _copy(self, link, direction, reader, writer):
        framed = self.frames and direction == DOWN
        with contextlib.suppress(OSError, EOFError):
            while data := await (self._next_frame(link, reader) if framed else reader.read(1 << 18)):
                if link.silent or direction in self.dropping | link.losing:
                    link.losing.add(direction)
                    self.lost[direction] += len(data)
                    continue
                if writer.is_closing():
                    break
                if direction == UP and len(link.requests) < REMEMBERED_BYTES:
                    link.requests += data
                    if self.trigger and self.trigger in link.requests:
                        self.dropping, self.trigger = {DOWN}, None
                self.passed[direction] += len(data)
                writer.write(data)
                await writer.drain()
        if not link.silent:
            writer.close()
