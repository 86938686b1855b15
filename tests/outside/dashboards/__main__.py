"""Proves deploy/observability with a real Prometheus that scrapes three nodes: python3 tests/outside/dashboards KELDA"""

import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import panels
import security
from stack import NODES, ROOT, SHIPPED, Stack, require

CASES = sorted(SHIPPED.glob("rules/tests/*.yml"))
SELECTOR = re.compile(r"\b(?:up\b|(?:\w+:)?(?:kelda|process)_[\w:]+)(?:{[^}]*})?")


def promtool(*arguments, page=None):
    result = subprocess.run(["promtool", *arguments], input=page, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    require(result.returncode == 0, result.stdout.decode())
    print("ok: promtool", *arguments[:2], flush=True)


def alerts(*names):
    """Queries for alerts that are pending or firing. The cases of promtool prove how long they are pending."""
    return [f"ALERTS{{alertname=~'Kelda({name})'}}" for name in names]


def healthy_load(stack):
    # Before the topics: rate() misses their elections otherwise.
    stack.holds("Prometheus scrapes three nodes", "sum(kelda_ready) == 3")
    stack.run("cluster", "health", "--wait", "--timeout=1m")
    # `single` loses a partition with any node, and `limited` is idle for now.
    for topic, partitions, replicas in [("single", 3, 1), ("orders", 3, 3), ("limited", 1, 3)]:
        stack.run("topic", "create", topic, f"--partitions={partitions}", f"--replication-factor={replicas}")
    stack.start_load("orders")
    stack.start_groups("orders")
    stack.holds(
        "Prometheus sees the load",
        "sum(kelda_quiesced_partitions) > 0",
        "rate(kelda_forward_duration_seconds_count[10s]) > 0",
        "job:kelda_under_replicated_partitions:sum == 0",
    )
    [faults] = alerts("NoLeader|UnderReplicated|NodeDown|NodeNotReady|DiskFull|ClientsThrottled|ReplicasClosed|ClockSkew|Overloaded")
    stack.holds("no alert reports a fault before it is caused", f"absent({faults})")


def tier(stack: Stack) -> None:
    stack.run("topic", "create", "history", "--partitions=1", "--replication-factor=3", "--tiered", "--local-retention=2s")
    stack.start_load("history")
    stack.holds("all nodes use the tier", "sum(kelda_tier_usable) == 3", "kelda_tier_stored_bytes > 0")
    stack.holds("a sound tier does not alert", f"absent({alerts('TierUploadsBehind|TierDamaged')[0]})")


def tables_and_schedules(stack: Stack) -> None:
    """Each tick is a transaction, and puts a key that expires before the next one."""
    stack.run("topic", "create", "keys", "--partitions=1", "--replication-factor=3", "--compact", "--key-index")
    stack.run("kv", "put", "keys", "lasting", "value")
    stack.run("schedule", "set", "keys", "tick", "value", "--key=passing", "--every=2s", "--ttl=1s", "--timeout=1m")
    counters = ("schedule_jobs", "transactions_committed", "key_expired")
    stack.holds("a schedule writes to a table", *(f"rate(kelda_{it}_total[10s]) > 0" for it in counters))


def losses(stack: Stack) -> None:
    """The consumer group `stopped` reads one record, and falls behind."""
    stack.holds("no record is at risk yet", f"absent({alerts('GroupRecordsLost|GroupNearRetention')[0]})")
    stack.run("topic", "create", "small", "--partitions=1", "--replication-factor=3")
    stack.start_load("small")
    stack.run("consume", "small", "--group=stopped", "--follow", "--max=1")
    stack.holds("a stopped reader lags", "kelda_group_lag_records{group='stopped'} > 0")
    stack.run("group", "reset", "stopped", "--to=latest")
    stack.run("topic", "alter", "small", "--retention-bytes=100")
    stack.holds("a backlog near the retention alerts", "ALERTS{alertname='KeldaGroupNearRetention', group='stopped'}")
    stack.run("topic", "trim", "small", "--before=latest")
    stack.holds("lost records alert", "ALERTS{alertname='KeldaGroupRecordsLost', group='stopped', alertstate='firing'}")


def faults(stack):
    stack.start_load("limited")
    stack.start_kafka_errors()
    stack.holds("a quota and a missing collector alert", *alerts("ClientsThrottled", "ExportDropping"))
    stack.holds(
        "a worker that fails alerts, and the others work",
        "ALERTS{alertname='KeldaGroupBreakerTripped', group='failing'}",
        "ALERTS{alertname='KeldaGroupDeadLettersWaiting', group='failing'}",
        "kelda_group_stalled{group='failing', reason='breaker'} == 1",
        "rate(kelda_group_acked_records_total{group='workers'}[10s]) > 0",
        "rate(kelda_offset_commit_duration_seconds_count[10s]) > 0",
    )
    for n in NODES:
        promtool("check", "metrics", page=stack.page(n, "/metrics"))
    for _ in range(2):
        stack.nodes[3].send_signal(signal.SIGSTOP)
        stack.holds("node3 is silent", "min(kelda_silent_nodes{instance!='node3'}) == 1")
        stack.nodes[3].send_signal(signal.SIGCONT)
        stack.holds("node3 is back", "count(kelda_silent_nodes == 0) == 3")
    stack.kill_node(3)
    stack.holds(
        "a dead node alerts",
        *alerts("NodeDown", "NoLeader", "UnderReplicated"),
        "ALERTS{alertname='KeldaMemberFlapping', peer='node3'}",
        "kelda_replica_lag_entries{peer='node3'} > 0",
    )
    stack.kill_node(2)
    stack.holds("a node without a majority alerts", *alerts("NodeNotReady"))
    stack.start_node(3, floor=str(1 << 50))
    stack.holds("a disk below its floor alerts", *alerts("DiskNearFloor", "DiskFull"))


def check_rules(stack):
    rules = [rule for group in stack.api("rules")["groups"] for rule in group["rules"]]
    runbook, cases = (ROOT / "docs/run/alerts.md").read_text(), "".join(path.read_text() for path in CASES)
    needed = set()
    for rule in rules:
        name = rule["name"]
        require(rule["health"] == "ok", f"{name}: {rule.get('lastError')}")
        stack.api("query", query=rule["query"])
        # An alert on a misspelt metric parses and never fires.
        needed.update(SELECTOR.findall(rule["query"]))
        if rule["type"] == "recording":
            needed.add(name)
        else:
            require(f"## {name}\n" in runbook, f"docs/run/alerts.md has no section on {name}")
            require(f"- alertname: {name}\n" in cases, f"{name} has no case in which it fires")
    # These are absent by now if the faults have left a partition without a leader.
    measured = ("kelda_group_lag", "kelda_group_retention", "kelda_group_waiting", "kelda_tier_")
    needed = {f"last_over_time({it}[1h])" if it.startswith(measured) else it for it in needed}
    stack.holds(f"all {len(rules)} rules run, and their {len(needed)} selectors find series", *needed)


def main():
    require(len(sys.argv) == 2, "name the kelda binary")
    # Ends the nodes, as Ctrl-C does.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    since = time.time()
    with tempfile.TemporaryDirectory() as work, Stack(Path(sys.argv[1]).resolve(), Path(work)) as stack:
        stack.start_prometheus()
        for n in NODES:
            stack.start_node(n)
        promtool("check", "config", SHIPPED / "prometheus.yml")
        promtool("check", "config", "--syntax-only", SHIPPED / "prometheus-secure.yml")
        promtool("test", "rules", *CASES)
        healthy_load(stack)
        tier(stack)
        tables_and_schedules(stack)
        losses(stack)
        faults(stack)
        panels.check(stack, since)
        security.check(stack)
        check_rules(stack)


main()
