"""The runner's side of the driver's protocol."""

import asyncio
import itertools
import json
from asyncio.subprocess import PIPE
from pathlib import Path

import machine
from checks import PATIENCE_MS, Failure, cancel, require, short, soon, until


class Request:
    def __init__(self, what):
        self.what = what
        self.accepted, self.answered = asyncio.Event(), asyncio.Event()
        self.message = None

    @property
    def done(self):
        return self.answered.is_set()

    def end(self, message):
        self.message = message
        self.accepted.set()
        self.answered.set()

    async def answer(self):
        await soon(f"the answer to {self.what}", self.answered.wait())
        require("broken" not in self.message, f"{self.what}: {self.message.get('broken')}")
        return self.message

    async def ok(self):
        answer = await self.answer()
        require(answer.get("ok") is not None, f"{self.what}: {short(answer)}")
        return answer["ok"]

    async def error(self):
        return (await self.answer()).get("error")

    async def acks(self):
        """The results of a `send`, none of which may be an error."""
        results = (await self.ok())["results"]
        for index, result in enumerate(results):
            require(not result.get("error"), f"{self.what}, record {index}: {short(result)}")
        return results


class Driver:
    def __init__(self, log):
        self.log, self.requests, self.numbers = log, {}, itertools.count(1)
        # Events of a member may follow the response to its request.
        self.on_event = {}
        self.process = self.listener = self.broken = None

    async def start(self, path, variables=None):
        with open(self.log, "wb") as log:
            self.process = await machine.spawn(path, variables=variables, stdin=PIPE, stdout=PIPE, stderr=log, limit=32 << 20)
        self.listener = asyncio.ensure_future(self._listen())
        return self

    async def close(self):
        await machine.end(self.process)
        await cancel([self.listener])

    async def exit_code(self):
        self.process.stdin.close()
        await until("the driver exits after its stdin has ended", lambda: self.process.returncode is not None)
        return self.process.returncode

    def logged(self, *words: str) -> list[str]:
        """The lines of stderr that have all these words."""
        return [line for line in self.log.read_text(errors="replace").splitlines() if all(it in line for it in words)]

    def resident_bytes(self):
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) * 1024 for line in lines if line.startswith("VmRSS:"))

    async def _listen(self):
        line = b""
        try:
            while line := await self.process.stdout.readline():
                message = json.loads(line)
                if message.get("event") == "accepted":
                    self.requests[message["id"]].accepted.set()
                elif message.get("event"):
                    self.on_event[message["id"]](message)
                else:
                    self.requests.pop(message["id"]).end(message)
            self.broken = "the driver has ended"
        except (ValueError, KeyError, AttributeError, TypeError):
            self.broken = f"the driver wrote a line that is not in the protocol: {short(line)}"
        for request in self.requests.values():
            request.end({"broken": self.broken})

    def ask(self, op, on_event=None, **fields):
        """Sends a request, and does not wait."""
        if self.broken:
            raise Failure(f"{op}: {self.broken}")
        number = next(self.numbers)
        shown = {name: it for name, it in fields.items() if name not in ("records", "batch", "status")}
        self.requests[number] = Request(f"{op} {short(shown, 200)}")
        if on_event:
            self.on_event[number] = on_event
        self.process.stdin.write(json.dumps({"id": number, "op": op, **fields}).encode() + b"\n")
        return self.requests[number]

    async def call(self, op, **fields):
        return await self.ask(op, **fields).ok()

    async def error(self, op, **fields):
        return await self.ask(op, **fields).error()

    def name(self, kind):
        return f"{kind}{next(self.numbers)}"

    async def open(self, kind, topic, **options):
        """Opens a producer or a reader, and returns its name."""
        if kind == "producer":
            # The proxy looks for values in the bytes that pass.
            options = {"compression": "none", "delivery_timeout_ms": PATIENCE_MS, **options}
        name = self.name(kind)
        await self.call(kind, name=name, topic=topic, **options)
        return name

    async def send(self, name, records, **options):
        """Returns the request when the producer has accepted the records."""
        request = self.ask("send", name=name, records=records, **options)
        await soon(f"accepted of {request.what}", request.accepted.wait())
        return request

    async def deliver(self, name, records, **options):
        return await (await self.send(name, records, **options)).acks()

    async def read(self, name, count):
        """A `read` that must not fail."""
        answer = await self.call("read", name=name, count=count)
        require(not answer.get("error"), f"read of {name} after {len(answer['records'])} records: {answer.get('error')}")
        return answer

    async def read_all(self, topic, **options):
        """Reads to the end. A client may report a bad start when it opens the reader or when it reads."""
        name = self.name("reader")
        error = await self.error("reader", name=name, topic=topic, **options)
        if error:
            return {"records": [], "error": error}
        answer = await self.call("read", name=name, count=1_000_000)
        await self.call("close", name=name)
        return answer

    async def records(self, topic, **options):
        answer = await self.read_all(topic, **options)
        require(not answer.get("error"), f"reader of {topic} with {options}: {answer.get('error')}")
        return answer["records"]
