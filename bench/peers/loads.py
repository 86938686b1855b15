"""The nine cases: their loads, peers and goals."""

from dataclasses import dataclass

SYSTEMS = {
    "kelda": "Kelda",
    "bench": "`kelda bench`",
    "nats": "NATS",
    "kafka": "Kafka",
    "redis": "Redis",
    "rabbitmq": "RabbitMQ",
}
UNITS = {"rate": "records/s", "megabytes": "MB/s", "p50": "ms", "p99": "ms"}


@dataclass(frozen=True)
class Goal:
    """A bound for Kelda's figure divided by that of a system: an upper one for a time, otherwise a lower one."""

    bound: float
    system: str
    # The load that the system is measured with, if it is another.
    load: Load | None = None


@dataclass(frozen=True, eq=False)
class Load:
    """One load on several systems. The loads of a case take turns."""

    case: int
    title: str
    # Each is a row of the table.
    figures: dict[str, Goal | None]
    peers: tuple[str, ...]
    # Of the program in go/peers.
    flags: str
    # The commands of `kelda bench`, if it can make this load. The last one counts.
    bench: tuple[str, ...] = ()
    # Records to store beforehand, for each of --seconds.
    backlog: int = 0

    @property
    def systems(self) -> list[str]:
        return ["kelda", *(["bench"] if self.bench else []), *self.peers]


TIMED = "--create --warm-up 500ms --seconds {seconds}"
CALLERS = "-workload callers -callers 200"
UNARY = f"produce {TIMED} --mode unary --producers 200"
QUEUE = "queue --create --workers 8 --count {count}"


def spread(is_keyed: bool, bound: float | None) -> list[Load]:
    """Kelda with 1,000 partitions beside itself with 8."""
    title, routing, keys = ("with keys", "key", "--keys 100000") if is_keyed else ("without keys", "none", "")

    def over(partitions: int, goal: Goal | None) -> Load:
        flags = f"{CALLERS} -routing {routing} -partitions {partitions}"
        bench = f"{UNARY} {keys} --partitions {partitions}"
        return Load(1, f"the same {title}, {partitions:,} partitions", {"rate": goal}, (), flags, (bench,))

    few = over(8, None)
    return [few, over(1000, Goal(bound, "kelda", few) if bound else None)]


def delivery(case: int, mode: str, peers: tuple[str, ...], p50: Goal | None, p99: Goal) -> Load:
    return Load(
        case,
        f"produce to delivery in mode {mode.upper()}",
        {"p50": p50, "p99": p99},
        peers,
        f"-workload delivery -mode {mode}",
        (f"delivery {TIMED} --mode {mode} --rate 1000",),
    )


def busy_queue(size: str, record_bytes: int, backlog: int, bound: float) -> Load:
    return Load(
        5,
        f"queue, 8 workers that hold 256 each, {size}",
        {"rate": Goal(bound, "kafka")},
        ("kafka",),
        f"-workload settle -partitions 8 -routing turn -bytes {record_bytes}",
        (f"{QUEUE} --partitions 8 --prefetch 256 --record-bytes {record_bytes}",),
        backlog,
    )


DEFAULT_BATCHES = Load(
    8,
    "one producer, default batches",
    {"megabytes": Goal(1.2, "kafka")},
    ("kafka",),
    "-workload stream",
    (f"produce {TIMED} --batch-bytes 256KiB",),
)
LOADS = [
    Load(
        1,
        "200 callers, 1,000 partitions in turn",
        {"rate": Goal(2, "nats")},
        ("nats", "redis"),
        f"{CALLERS} -routing turn -partitions 1000",
    ),
    # With keys each record is an entry of its own, while 8 partitions share theirs.
    *spread(is_keyed=True, bound=None),
    *spread(is_keyed=False, bound=0.8),
    Load(
        2,
        "200 connections, 50 B",
        {"rate": Goal(0.6, "redis")},
        ("redis",),
        f"{CALLERS} -connections 200 -bytes 50",
        (f"{UNARY} --connections 200 --record-bytes 50",),
    ),
    # A queue takes two syncs in a row, which decide its p50.
    delivery(3, "queue", ("nats", "rabbitmq"), p50=None, p99=Goal(1.2, "rabbitmq")),
    delivery(4, "log", ("nats",), p50=Goal(1, "nats"), p99=Goal(1.3, "nats")),
    busy_queue("100 B", 100, backlog=300_000, bound=1),
    busy_queue("1 KiB", 1024, backlog=200_000, bound=0.8),
    Load(
        6,
        "queue, 8 workers that hold 1 each, 100 B",
        {"rate": Goal(1.3, "rabbitmq")},
        ("redis", "rabbitmq"),
        "-workload settle -held 1 -bytes 100",
        (f"{QUEUE} --prefetch 1 --record-bytes 100",),
        backlog=8000,
    ),
    Load(
        7,
        "one reader, from the page cache",
        {"megabytes": Goal(0.9, "kafka")},
        ("kafka",),
        "-workload read",
        ("produce --create --batch-bytes 256KiB --warm-up 100ms --seconds 1", "consume --seconds {seconds}"),
        backlog=200_000,
    ),
    DEFAULT_BATCHES,
    Load(
        8,
        "one producer, batches of 1 MiB",
        {"megabytes": Goal(1.2, "kafka", DEFAULT_BATCHES)},
        (),
        "-workload stream -batch-bytes 1048576",
        (f"produce {TIMED} --batch-bytes 1000KiB",),
    ),
    Load(
        9,
        "one record in flight",
        {"p50": Goal(1, "nats")},
        ("nats",),
        "-workload callers",
        ("latency --create --warm-up 1000 --count 5000",),
    ),
]
