"""What the Python programs share: the values, and the commands that ../programs.py describes."""

import asyncio
import os
import sys
import time

IN_FLIGHT = 4096
POOL = 1021
VALUES = [os.urandom(1024) for _ in range(POOL)]


def values(seconds):
    """Yields the values in turn until the time is over."""
    end = time.perf_counter() + seconds
    while time.perf_counter() < end:
        yield from VALUES


class Check:
    """Compares the records that are read with those that were produced, and times them."""

    def __init__(self):
        self.count = 0
        self.first = 0.0

    def take(self, value):
        if self.count == 0:
            self.first = time.perf_counter()
        if value != VALUES[self.count % POOL]:
            raise ValueError(f"record {self.count} differs")
        self.count += 1

    def result(self):
        return self.count, time.perf_counter() - self.first


def serve(**commands):
    for line in sys.stdin:
        name, address, topic, amount = line.split()
        print(*asyncio.run(commands[name](address, topic, float(amount))), flush=True)
