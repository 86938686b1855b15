"""The parts of the case `watches`, and their goals. go/peers/watches.go has the steps."""

from report import measure
from summary import Figures
from table_parts import Measures, Parts, Runs, cells
from table_rig import Rig

# The side `kelda` puts the watches of a connection on one stream, as etcd's library does.
STREAM_EACH = "kelda-streams"
SIDES = ("kelda", STREAM_EACH, "etcd", "nats")
# NATS makes a consumer for each watch.
STEP_SECONDS_MAX = 900
# So many times fewer watch the same key.
FAN_OUT_PART = 5


def step(rig: Rig, name: str, watchers: int) -> Runs:
    def turn(side: str, _: int) -> Figures:
        system = "kelda" if side == STREAM_EACH else side
        with rig.servers.start(system) as server:
            options = ["-step", name, "-watchers", str(watchers), f"-stream-each={side == STREAM_EACH}"]
            return rig.client(f"{side}, {name}", system, server, [*options], STEP_SECONDS_MAX)

    return rig.in_turns(SIDES, turn)


def idle(rig: Rig) -> Measures:
    count = rig.arguments.watchers
    runs = step(rig, "idle-watches", count)
    own = runs["kelda"]
    row = f"1. memory for each of {count:,} watches"
    yield from cells(row, "KB", runs, "kilobytes")
    yield measure(f"{row}: ratio", "KB", [it["kilobytes"] for it in own], at_most=20)
    yield from cells("2. CPU for a put without watches", "µs", runs, "alone_us")
    row = f"3. CPU for a put beside {count:,} watches"
    yield from cells(row, "µs", runs, "beside_us")
    yield measure(f"{row}: ratio", "x row 2", [it["beside_us"] / it["alone_us"] for it in own], at_most=1.2)


def fan_out(rig: Rig) -> Measures:
    count = rig.arguments.watchers // FAN_OUT_PART
    runs = step(rig, "fan-out", count)
    row = f"4. a change reaches {count:,} watchers, p50"
    yield from cells(row, "ms", runs, "p50")
    rounds = zip(*(runs[side] for side in SIDES if side != STREAM_EACH), strict=True)
    ratios = [own["p50"] / min(it["p50"] for it in peers) for own, *peers in rounds]
    yield measure(f"{row}: ratio", "x the better peer", ratios, at_most=1)


PARTS: Parts = {"idle": (idle, "etcd nats"), "fan-out": (fan_out, "etcd nats")}
