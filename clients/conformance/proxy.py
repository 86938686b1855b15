"""A TCP proxy that loses and cuts traffic, and remembers what it saw."""

import asyncio
import contextlib

import machine
from checks import cancel

UP, DOWN = "to the broker", "to the client"
REMEMBERED_BYTES = 4 << 20


class Link:
    """One connection of a client."""

    def __init__(self, target, client):
        self.target, self.writers = target, [client]
        self.silent = False
        self.requests = bytearray()
        # A stream of bytes with a hole is of no use, so a direction that lost some loses all that follow.
        self.losing = set()

    def cut(self):
        for writer in self.writers:
            writer.transport.abort()


class Proxy:
    """Has one port for each target. Targets are known by their index."""

    def __init__(self, target_ports, source="127.0.0.1"):
        self.target_ports, self.source = target_ports, source
        self.ports, self.links, self.servers, self.tasks = [], [], [], set()
        # Targets whose new connections are closed at once, and those whose new connections stay silent.
        self.refused, self.mute = set(), set()
        # Directions in which all connections lose their bytes.
        self.dropping = set()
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

    def silence(self):
        """The present connections stay open, but never carry anything again, not even their end."""
        for link in self.links:
            link.silent = True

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

    async def _copy(self, link, direction, reader, writer):
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 18):
                if link.silent or direction in self.dropping | link.losing:
                    link.losing.add(direction)
                    self.lost[direction] += len(data)
                    continue
                if writer.is_closing():
                    break
                if direction == UP and len(link.requests) < REMEMBERED_BYTES:
                    link.requests += data
                self.passed[direction] += len(data)
                writer.write(data)
                await writer.drain()
        if not link.silent:
            writer.close()
