"""Three nodes, and the command line as a witness that is independent of the drivers."""

import asyncio
import json
import shutil
import signal

import machine
import wire
from checks import PATIENCE_SECONDS, Failure, require, until
from records import from_command_line, place

NODES = (0, 1, 2)
NAMES = ["node1", "node2", "node3"]


class Cluster:
    def __init__(self, kelda, directory) -> None:
        self.kelda, self.directory = kelda, directory
        self.processes, self.ports, self.gossip_ports = {}, [], []
        self.frozen = set()
        self.node_options, self.client_options = [], []

    @property
    def addresses(self):
        return [f"127.0.0.1:{port}" for port in self.ports]

    async def start(self) -> "Cluster":
        # Another program may take a port before its node does.
        for attempts_left in (2, 1, 0):
            (self.directory / "tier").mkdir(parents=True)
            self.ports, self.gossip_ports = ([machine.free_port() for _ in NODES] for _ in range(2))
            try:
                await self.heal()
                return self
            except Failure:
                if not attempts_left or "in use" not in self.logs():
                    raise
                await self.kill(*NODES)
                shutil.rmtree(self.directory)

    async def start_node(self, node):
        seeds = ",".join(f"127.0.0.1:{port}" for port in self.gossip_ports)
        with open(self.directory / f"{NAMES[node]}.log", "ab") as log:
            self.processes[node] = await machine.spawn(
                self.kelda, "serve", f"--node-id={NAMES[node]}", f"--data-dir={NAMES[node]}", "--workers=2",
                f"--port={self.ports[node]}", f"--cluster-port={self.gossip_ports[node]}", "--bootstrap-expect=3",
                f"--seeds={seeds}", "--free-floor-bytes=1MiB", "--retention-interval=2s", "--look-while-asleep", "--tier=tier",
                # Only a change of the cluster then moves leaders.
                "--rebalance-interval=1h", *self.node_options,
                cwd=self.directory, stdout=log, stderr=log,
            )  # fmt: skip

    async def kill(self, *nodes):
        """As kill -9."""
        self.frozen -= set(nodes)
        await asyncio.gather(*(machine.end(self.processes.pop(node)) for node in nodes))

    def freeze(self, node):
        self.frozen.add(node)
        machine.send_signal(self.processes[node], signal.SIGSTOP)

    async def heal(self):
        """Wakes and starts nodes until all three are well."""
        while self.frozen:
            machine.send_signal(self.processes[self.frozen.pop()], signal.SIGCONT)
        for node in set(NODES) - set(self.processes):
            await self.start_node(node)

        async def healthy():
            require(all(it.returncode is None for it in self.processes.values()), f"a node has ended:\n{self.logs()}")
            for address in self.addresses:
                options = f"--server={address}", "--timeout=2s", *self.client_options
                if (await machine.run(self.kelda, "cluster", "health", *options))[0]:
                    return False
            return len(await self.json("cluster", "nodes")) == len(NODES)

        await until("the cluster is healthy", healthy)

    def logs(self):
        return "\n".join(f"{path.name}:\n{machine.tail(path, 8)}" for path in sorted(self.directory.glob("*.log")))

    async def run(self, *arguments, stdin=b"", node=None) -> bytes:
        nodes = sorted(set(self.processes) - self.frozen) if node is None else [node]
        options = "--server=" + ",".join(self.addresses[it] for it in nodes), f"--timeout={PATIENCE_SECONDS - 10}s"
        # An election on a busy machine can fail a command. Most are safe to repeat.
        for _ in range(1 if {"produce", "delete"} & set(arguments[:2]) else 3):
            code, output, errors = await machine.run(self.kelda, *arguments, *options, *self.client_options, stdin=stdin)
            if code == 0:
                return output
            await asyncio.sleep(1)
        raise Failure(f"kelda {' '.join(map(str, arguments))}: {errors}")

    async def json(self, *arguments, node=None):
        return json.loads(await self.run(*arguments, "--output=json", node=node))

    async def create_topic(self, topic, partitions=1, replicas=3, *options):
        sizes = f"--partitions={partitions}", f"--replication-factor={replicas}"
        await self.run("topic", "create", topic, "--if-not-exists", *sizes, *options)
        return topic

    async def describe(self, topic):
        return await self.json("topic", "describe", topic)

    async def produce(self, topic, lines, *options, partition=0):
        """A line is a value, or a key, a tab and a value."""
        options += () if partition is None else (f"--partition={partition}",)
        stdin = "".join(f"{line}\n" for line in lines).encode()
        await self.run("produce", topic, r"--key-separator=\t", f"--delivery-timeout={PATIENCE_SECONDS}s", *options, stdin=stdin)

    async def consume(self, topic):
        """All records, by partition and offset."""
        lines = (await self.run("consume", topic, "--output=json")).splitlines()
        return sorted((from_command_line(json.loads(line)) for line in lines), key=place)

    async def append(self, topic, payload):
        """Appends an encoded field of ProduceRequest to partition 0, once. Returns the error's message, if any."""
        session = wire.field(6, wire.field(1, str(hash(payload))))
        request = wire.field(1, topic) + wire.field(2, 0) + payload + session
        _, trailers = await self.call("ProduceService/Produce", request)
        return None if trailers["grpc-status"] == "0" else trailers["grpc-message"]

    async def call(self, method, request):
        async def answered():
            response, trailers = await wire.call(self.addresses[0], method, request)
            # These codes are retryable, and a node may not know a new topic yet.
            return trailers["grpc-status"] not in ("4", "5", "8", "14") and (response, trailers)

        return await until(f"the broker answers {method}", answered)

    async def group(self, group):
        return await self.json("group", "describe", group)

    async def until_group(self, group, what, condition):
        """Returns the first description of the consumer group that meets the condition."""

        async def met():
            if not any(it["name"] == group for it in await self.json("group", "list", f"--prefix={group}")):
                return None
            description = await self.group(group)
            return condition(description) and description

        return await until(what, met)

    async def set_quota(self, subject, kind, rate):
        """Returns when the quota is in force on the first node."""
        await self.run("quota", "set", subject, kind, rate)

        async def in_force():
            return any(it["subject"] == subject for it in await self.json("quota", "list", node=0))

        await until("the quota is in force", in_force)


def lag(description):
    return sum(it["position"]["lag_records"] for it in description["partitions"])
