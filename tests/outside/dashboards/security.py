"""A node with --secrets, which Prometheus scrapes with the job of prometheus-secure.yml."""

import signal
import subprocess

from stack import PATIENCE_SECONDS, SHIPPED, Stack, free_ports


def kelda(stack: Stack, *arguments: str) -> bytes:
    command = [stack.kelda, *arguments]
    return subprocess.check_output(command, cwd=stack.work, env=stack.environment, timeout=2 * PATIENCE_SECONDS)


def scrape(stack: Stack, port: int) -> None:
    job = (SHIPPED / "prometheus-secure.yml").read_text().split("job_name: kelda")[1].split("static_configs:")[0]
    job = job.replace("/etc/kelda", "secrets")
    with (stack.work / "prometheus.yml").open("a") as config:
        config.write(f"  - job_name: secure{job}static_configs: [{{targets: ['127.0.0.1:{port}']}}]\n")
    stack.prometheus.send_signal(signal.SIGHUP)


def check(stack: Stack) -> None:
    port, secrets = free_ports(), stack.work / "secrets"
    kelda(stack, "init", "secrets", "--host=127.0.0.1", "--no-context")
    ports = [f"--port={port}", f"--cluster-port={port + 1}"]
    stack.spawn("secure", stack.kelda, "serve", "--secrets=secrets", "--ephemeral", *ports)
    admin = [f"--server=127.0.0.1:{port}", "--ca-file=secrets/ca.crt", "--token-file=secrets/operator/admin.token"]
    kelda(stack, "cluster", "health", "--wait", "--timeout=1m", *admin)
    token = kelda(stack, "auth", "token", "create", "prometheus", "--monitor", *admin)
    (secrets / "prometheus.token").write_bytes(token)
    scrape(stack, port)
    stack.holds("Prometheus scrapes with TLS and a token", "kelda_ready{job='secure'} == 1")
    stack.holds("a new secure node is quiet", "absent(ALERTS{alertname=~'Kelda(Certificate|Secret|Grants|Audit).*'})")
    for name in ["tls.key", "cluster.key"]:
        (secrets / name).write_text("broken")
    stack.holds("broken secrets alert", "count(ALERTS{alertname='KeldaSecretReloadFailing'}) == 2")
