"""The figures against the goals, in the form of the other files of bench/results."""

import datetime
import json
import operator
import os
import platform
import re
import statistics
import subprocess
from pathlib import Path

from parts import earlier_runs
from programs import HERE

LANGUAGES = {"rust": "Rust", "go": "Go", "java": "Java", "python": "Python", "typescript": "TypeScript"}
BROKERS = {"kafka": "Kafka", "nats": "NATS"}
# For each result, the files that pin its rivals, and how each names a version.
KAFKA_PIN = {"java/pom.xml": r"(kafka)_2.13</artifactId>\s*<version>([\d.]+)"}
PINS = {
    "peers": {
        **KAFKA_PIN,
        "Makefile": r"(\w+-server)(?:/v2@v|=)([\d.]+)",
        "go/go.mod": r"/(franz-go|nats\.go|go-redis|amqp091-go)(?:/v9)? v([\d.]+)",
    },
    "tables": {
        **KAFKA_PIN,
        "Makefile": r"(nats-server)/v2@v([\d.]+)",
        "go/go.mod": r"/(franz-go|nats\.go) v([\d.]+)",
    },
    "kafka": {**KAFKA_PIN, "go/go.mod": r"/(franz-go) v([\d.]+)"},
    "transactions": {**KAFKA_PIN, "go/go.mod": r"/(franz-go) v([\d.]+)"},
    "interference": {
        **KAFKA_PIN,
        "Makefile": r"(redis-server)=([\d.]+)",
        "go/go.mod": r"/(franz-go|go-redis)(?:/v9)? v([\d.]+)",
    },
    "tiering": {"Makefile": r"(seaweedfs)=([\d.]+)"},
    "watches": {"Makefile": r"(nats-server|etcd)(?:/v2@v|=)([\d.]+)", "go/go.mod": r"/(nats\.go) v([\d.]+)"},
    "clients": {
        **KAFKA_PIN,
        "Makefile": r"(nats-server)/v2@v([\d.]+)",
        "go/go.mod": r"/(franz-go|nats\.go) v([\d.]+)",
        "python/requirements-kafka.txt": r"(.+)==(.+)",
        "python/requirements-nats.txt": r"(.+)==(.+)",
        "node/package.json": r'"(kafkajs)": "([\d.]+)',
    },
}


def title(client):
    if client is None:
        return "`kelda bench`"
    broker = f" on {BROKERS[client.system]}" if client.system in BROKERS else ""
    return f"{LANGUAGES[client.language]}, {client.name}{broker}"


def number(value):
    """Three digits that count, without an exponent."""
    digits = 0 if abs(value) >= 1000 or value == int(value) else 1 if abs(value) >= 100 else 2 if abs(value) >= 1 else 3
    return f"{value:.{digits}f}"


def measure(name, unit, runs, at_least=None, at_most=None):
    runs = list(runs)
    median, goal, met = statistics.median(runs), None, None
    if at_least is not None:
        goal, met = {"at_least": at_least}, median >= at_least
    if at_most is not None:
        goal, met = {"at_most": at_most}, median <= at_most
    return {"name": name, "unit": unit, "runs": runs, "median": median, "goal": goal, "met": met}


def measures(figures, clients):
    """The rows of the table, for the clients that finished all rounds."""
    kelda = {client.language: client for client in clients if client.system == "kelda"}
    rows = [measure(f"{title(None)}, {side}", "MB/s", figures[None, side]) for side in ("producer", "reader")]
    for client in clients:
        if client.system == "kelda":
            rows += kelda_rows(figures, client, kelda.get("rust"))
        else:
            rows += rival_rows(figures, client, kelda.get(client.language))
    return rows


def kelda_rows(figures, client, rust):
    name = title(client)
    for side in ("producer", "reader"):
        runs, limit = figures[client, side], figures[None, side]
        compiled = min(100, statistics.median(limit))
        goal = {"go": compiled, "java": compiled, "python": 40, "typescript": 40}.get(client.language)
        yield measure(f"{name}, {side}", "MB/s", runs, at_least=goal)
        if client == rust:
            yield measure(f"{name}, {side}", f"x {title(None)}", map(operator.truediv, runs, limit), at_least=0.9)
    for cut in ("p50", "p99"):
        yield measure(f"{name}, ack {cut} at 1,000 records/s", "ms", figures[client, cut])
    if rust and client != rust:
        above = map(operator.sub, figures[client, "p99"], figures[rust, "p99"])
        yield measure(f"{name}, ack p99 above Rust's", "ms", above, at_most=5)


def rival_rows(figures, client, kelda):
    for figure, side, label in (
        ("producer", "producer", "producer with fsync"),
        ("default", "producer", "producer by default"),
        ("reader", "reader", "reader"),
    ):
        runs = figures[client, figure]
        yield measure(f"{title(client)}, {label}", "MB/s", runs)
        if kelda:
            ratios = map(operator.truediv, figures[kelda, side], runs)
            yield measure(f"{title(kelda)} / {client.name}, {label}", "x", ratios)


def line(figure):
    """A figure for the terminal."""
    runs = figure["runs"]
    text = f"{figure['name']}: {number(figure['median'])} {figure['unit']} ({number(min(runs))} to {number(max(runs))})"
    for kind, bound in (figure["goal"] or {}).items():
        text += f", goal {kind.replace('_', ' ')} {number(bound)}: {'met' if figure['met'] else 'MISSED'}"
    return text


def describe_machine(disk):
    processor = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    mount = subprocess.run(["df", "--output=fstype", disk], capture_output=True, text=True, check=True)
    return {
        "cores": len(os.sched_getaffinity(0)),
        "processor": processor[1] if processor else "unknown",
        "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30, 1),
        "kernel": f"{platform.system()} {platform.release()}",
        "file_system": mount.stdout.split()[-1],
    }


def write(arguments, storage_format, figures, faults):
    """Replaces peers.json or clients.json, or the measured parts of another case."""
    name = arguments.in_parts or ("peers" if arguments.libraries is None else "clients")
    words = ["python3 -B bench/peers --kelda target/release/kelda"]
    for option in ("case", "libraries", *filter(None, [arguments.in_parts]), "system"):
        if (chosen := getattr(arguments, option)) is not None:
            words += [f"--{option}", *map(str, chosen)]
    if name == "tables":
        words.append(f"--keys {arguments.keys}")
    if name == "watches":
        words.append(f"--watchers {arguments.watchers}")
    if arguments.earlier:
        words.append("--earlier BINARY")
    words.append(f"--seconds {arguments.seconds:g} --repeat {arguments.repeat} --jvm-warm-ups {arguments.jvm_warm_ups}")
    pins = PINS[name].items()
    whole = {
        "name": name,
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "command": " ".join(words),
        "machine": describe_machine(arguments.disk),
        "storage_format": storage_format,
        "rivals": dict(pin for file, pattern in pins for pin in re.findall(pattern, (HERE / file).read_text())),
        "faults": faults,
        "measures": figures,
    }
    directory = Path(arguments.results)
    directory.mkdir(parents=True, exist_ok=True)
    file = directory / f"{name}.json"
    if arguments.in_parts and file.exists():
        whole["earlier"] = earlier_runs(json.loads(file.read_text()), arguments.turns)
    file.write_text(json.dumps(whole, indent=2) + "\n")
