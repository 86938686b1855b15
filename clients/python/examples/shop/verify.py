"""Stops the service while it still works, and compares what it has placed, stored and reviewed."""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

Order = dict[str, Any]

# The filters of the walk-through, in their order.
FILTERS: list[Callable[[Order], bool]] = [
    lambda it: it["total"] > 900 or it.get("country") == "XX",
    lambda it: it["total"] > 900 or it.get("risk", 0) > 80,
    lambda it: it["total"] > 500 or it.get("risk", 0) > 80,
]


def printed(program: str) -> list[str]:
    return [line for file in Path("out").glob(f"{program}-??????") for line in file.read_text().splitlines()]


def kelda(*arguments: str) -> str:
    return subprocess.check_output(["kelda", *arguments], text=True)


def wait_until(condition: Callable[[], bool], problem: str) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(problem)
        time.sleep(0.1)


def has_caught_up() -> bool:
    partitions = json.loads(kelda("group", "describe", "shop.review", "-o", "json"))["partitions"]
    return all(it["position"]["lag_records"] == 0 for it in partitions)


def check_reviews(orders: list[Order], reviewed: set[str]) -> None:
    """Each filter must have taken over from the one before at some offset of this partition."""
    current = 0
    for order in orders:
        fitting = [n for n in range(current, len(FILTERS)) if FILTERS[n](order) == (order["id"] in reviewed)]
        if not fitting:
            sys.exit(f"no filter explains what became of {order}")
        current = fitting[0]
    if current != len(FILTERS) - 1:
        sys.exit("the last filter has never applied")


def main() -> None:
    before = len(printed("checkout"))
    wait_until(lambda: len(printed("checkout")) > before + 500, "no orders are placed")
    subprocess.check_call(["./deploy", "checkout", "stop"])
    wait_until(has_caught_up, "the queue has stalled")
    subprocess.check_call(["./deploy", "review", "stop"])

    placed = sorted(map(json.loads, printed("checkout")), key=lambda it: it["offset"])
    stored = [json.loads(line)["id"] for line in kelda("consume", "shop.orders").splitlines()]
    reviewed = printed("review")
    if sorted(stored) != sorted(it["id"] for it in placed):
        sys.exit(f"{len(placed)} orders were placed, but the topic has {len(stored)}, or others")
    if len(set(reviewed)) != len(reviewed):
        sys.exit("an order was reviewed twice")
    for partition in {it["partition"] for it in placed}:
        check_reviews([it for it in placed if it["partition"] == partition], set(reviewed))
    if "stalled" in Path("review.log").read_text():
        sys.exit("the queue was stalled for a while; see review.log")
    print(f"{len(placed)} orders, {len(reviewed)} reviews: none lost, repeated or stalled")


main()
