#!/usr/bin/env bash
# The first process in the namespaces of run.sh: starts an engine with the base images, and runs cluster.sh on it.
set -euo pipefail
source tests/outside/compose/support.sh
(($$ == 1)) || fail "start this test with tests/outside/compose/run.sh"
work=$1 cgroup=$2

# Hides the sockets and the settings of any other engine.
mount -t tmpfs tmpfs /run
[[ ! -d /etc/docker ]] || mount -t tmpfs tmpfs /etc/docker
# Shows the network devices of this namespace, in which the engine configures its bridges.
mkdir /run/sys
mount -t sysfs sysfs /run/sys
for directory in class/net devices/virtual/net; do mount --bind "/run/sys/$directory" "/sys/$directory"; done
ip link set lo up

dockerd --data-root "$work/engine" --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "/$cgroup" >"$work/engine.log" 2>&1 &
engine=$!
has_started_or_ended() { docker version || ! kill -0 "$engine"; }
wait_for "the engine answers" has_started_or_ended >/dev/null
kill -0 "$engine" 2>/dev/null || skip "dockerd does not start: $(tail -n 1 "$work/engine.log")"

awk '$1 == "FROM" && $2 ~ /:/ && !seen[$2]++ {print $2}' Dockerfile | while read -r image; do
    docker import "$work/$(basename "${image%:*}").tar" "$image" >/dev/null
done
ok "Docker $(docker version --format '{{.Server.Version}}') runs and has the base images"

tests/outside/compose/cluster.sh
