#!/usr/bin/env bash
# Takes the cluster of docker-compose.yml through the commands of the docs and through faults, on the engine of engine.sh.
set -euo pipefail
shopt -s inherit_errexit
source tests/outside/compose/support.sh
# On any other engine, this script would delete the volumes of a real cluster.
[[ $PPID == 1 && -f $HOME/engine.log ]] || fail "start this test with tests/outside/compose/run.sh"
export KELDA_SERVER=127.0.0.1:8081,127.0.0.1:8082,127.0.0.1:8083 KELDA_TIMEOUT=1m

# Debian 12 has no Compose plugin.
compose=(command docker compose)
"${compose[@]}" version >/dev/null 2>&1 || compose=(docker-compose)
docker() {
    if [[ $1 == compose ]]; then "${compose[@]}" "${@:2}" 2>>compose.log; else command docker "$@"; fi
}

finish() {
    (($? != 0)) || return 0
    echo "FAILED; the ends of the logs:"
    tail -n 20 ./*.log "$HOME/engine.log"
    docker compose ps
    docker compose logs --no-color --tail 30
} >&2
trap finish EXIT

# documented FILE NAME: runs the block after the mark NAME word for word, with its output in NAME.log.
documented() {
    local commands
    commands=$(sed -n "/^<!-- compose-test: $2 -->/,/^\`\`\`$/p" "$1" | sed '1,2d;$d')
    [[ -n $commands ]] || fail "$1 has lost the mark $2"
    eval "$commands" >"$2.log"
}

# json EXPRESSION COMMAND...: a Python expression over `it`, the output of a kelda command.
json() { kelda "${@:2}" -o json | python3 -c "import json, sys; it = json.load(sys.stdin); print($1)"; }

container() { docker ps -aq --filter "label=com.docker.compose.service=$1"; }

# inspect TEMPLATE: its value for each of the containers, on one line.
inspect() { for id in $(docker ps -aq); do docker inspect --format "$1" "$id"; done | sort | xargs; }

containers_are_healthy() { [[ $(inspect '{{.State.Health.Status}}') == "healthy healthy healthy" ]]; }

end_offset() { json 'it["partitions"][0]["end_offset"]' topic describe orders; }

has_grown_beyond() { (($(end_offset) > $1)); }

load_goes_on() {
    local end
    end=$(end_offset)
    wait_for "$1" has_grown_beyond $((end + 1000))
}

# is_whole WHEN: the cluster is healthy, and every published port serves every acknowledged record.
is_whole() {
    local server
    wait_for "$1, the containers are healthy" containers_are_healthy >/dev/null
    kelda cluster health --wait >health.log
    for server in ${KELDA_SERVER//,/ }; do
        kelda consume orders --server "$server" | cmp - sent
    done
    ok "$1, all $(wc -l <sent) records are there, once and in order"
}

the_readme_starts_a_cluster() {
    expect "Compose $(docker compose version --short) accepts the profile" "collector grafana jaeger node1 node2 node3 prometheus" \
        "$(docker compose --profile observability config --services | sort | xargs)"
    expect "one service builds the image for all" 1 "$(docker compose config | grep -c '^ *build:')"
    documented README.md start
    expect "the commands of the README print the record" hello "$(tail -n 1 start.log)"
    expect "the cluster has three nodes" 3 "$(json 'len(it)' cluster nodes)"
}

# Also with a prebuilt binary, so that a mistake in .dockerignore shows without a build.
the_context_has_the_sources() {
    local stage
    docker build --build-arg "BINARY=$IMAGE_BINARY" --build-arg PROFILE=image --build-arg BUILD_KELDA_COMMIT= \
        --target binary --tag stage . >stage.log 2>&1
    stage=$(docker create stage true)
    docker cp "$stage:/src" "$HOME/context"
    docker rm "$stage" >/dev/null
    expect "the build sees the commit" "$(<.git/HEAD)" "$(<"$HOME/context/.git/HEAD")"
    [[ $IMAGE_BINARY == prebuilt ]] ||
        expect "the image names it" "($(cut -c -12 .git/HEAD))" "$(docker exec "$(container node1)" kelda --version | cut -d ' ' -f 3-)"
}

the_containers_are_confined() {
    local node
    node=$(container node1)
    expect "a node is not root" 10001 "$(docker exec "$node" stat -c %u /proc/1)"
    expect "its root filesystem is read-only" "Read-only file system" "$(docker exec "$node" touch /var/tmp/file 2>&1 | sed 's/.*: //')"
    expect "ports are published on loopback only" "${KELDA_SERVER//,/ }" \
        "$(inspect '{{range .NetworkSettings.Ports}}{{range .}}{{.HostIp}}:{{.HostPort}} {{end}}{{end}}')"
}

load() {
    local next
    for ((next = 1; ; next += 100)); do
        seq "$next" $((next + 99))
        [[ ! -e enough ]] || break
        sleep 0.05
    done | tee sent | kelda produce orders --delivery-timeout 2m >load.log 2>&1
}

the_leader_is_killed_under_load() {
    local producer id leader
    kelda topic create orders --partitions 1 --replication-factor 3 >/dev/null
    load &
    producer=$!
    load_goes_on "records arrive through the published ports"
    id=$(json 'it["partitions"][0]["leader_id"]' topic describe orders)
    leader=$(json "next(node['name'] for node in it if node['id'] == $id)" cluster nodes)
    docker compose kill "$leader"
    expect "the leader, $leader, is killed" 137 "$(docker wait "$(container "$leader")")"
    load_goes_on "records arrive without it"
    docker compose start "$leader"
    load_goes_on "records arrive while it returns"
    touch enough
    wait "$producer" || fail "not every record was acknowledged"
    is_whole "after the kill"
}

one_has_restarted() { [[ $(inspect '{{.RestartCount}}') == "0 0 1" ]]; }

nodes_restart() {
    kill -9 "$(docker inspect --format '{{.State.Pid}}' "$(container node3)")"
    wait_for "the engine restarts a node that has crashed" one_has_restarted
    is_whole "after the crash"
    docker compose restart
    is_whole "after restart"
}

fails_its_check() { [[ $(docker inspect --format '{{range .State.Health.Log}}{{.ExitCode}}{{end}}' "$(container "$1")") == *1 ]]; }

the_cluster_goes_down_and_up() {
    local node reversed
    reversed=$(json '*(node["name"] for node in sorted(it, key=lambda node: node["address"], reverse=True))' cluster nodes)
    docker compose stop node1 node2
    wait_for "a node without a majority fails its health check" fails_its_check node3
    docker compose stop
    expect "all nodes stop within the grace period" "0 0 0" "$(inspect '{{.State.ExitCode}}')"
    docker compose down
    # The engine assigns addresses in the order of starts, so two nodes swap their places.
    docker compose up --no-start
    for node in $reversed; do docker start "$(container "$node")" >/dev/null; done
    is_whole "after down and up with other addresses"
}

a_volume_is_lost() {
    local old
    old=$(json 'next(node["id"] for node in it if node["name"] == "node1")' cluster nodes)
    documented docs/start/install.md lose
    wait_for "a node with an empty volume joins" containers_are_healthy
    wait_for "its predecessor is silent" is_silent "$old"
    wait_for "its predecessor is removed" documented docs/start/install.md replace
    is_whole "after the loss of a volume"
    expect "the new node has the replicas of the old one" "2 2 2" "$(json '*(node["replica_count"] for node in it)' cluster nodes)"
}

is_silent() { [[ $(json '*(node["id"] for node in it if not node["alive"])' cluster nodes) == "$1" ]]; }

lists_three_brokers() { kcat -b 127.0.0.1:9091 -L | grep '3 brokers'; }

the_cluster_gets_a_kafka_port() {
    documented docs/use/kafka.md kafka
    wait_for "each node advertises its published port" lists_three_brokers
    timeout 60 kcat -b 127.0.0.1:9092 -C -t orders -e -q | cmp - sent
    ok "kcat reads the old records"
}

# is_refused WHAT MESSAGE ARGUMENT...
is_refused() {
    ! kelda "${@:3}" >refused.log 2>&1 || fail "$1 is let in"
    grep -q -- "$2" refused.log || fail "$1: expected '$2', found '$(<refused.log)'"
    ok "$1 is refused"
}

the_cluster_becomes_secure() {
    documented docs/start/install.md secure
    documented docs/start/install.md client
    export KELDA_CA_FILE=credentials/ca.crt
    KELDA_TOKEN_FILE=credentials/app.token kelda consume orders | cmp - sent
    ok "a client with a token reads the old records"
    is_refused "a client without a token" token consume orders
    is_refused "a client without the grant" "kelda auth grant" topic create other --token-file credentials/app.token
    unset KELDA_CA_FILE
    is_refused "a client without TLS" TLS consume orders
    wait_for "the health checks need no credentials" containers_are_healthy
    expect "a node does not see the operator's files" "" "$(docker exec -u 10001 "$(container node1)" ls /etc/kelda/secrets/operator 2>/dev/null)"
    docker compose --profile observability config --quiet
}

the_readme_starts_a_cluster
the_context_has_the_sources
the_containers_are_confined
the_leader_is_killed_under_load
nodes_restart
the_cluster_goes_down_and_up
a_volume_is_lost
the_cluster_gets_a_kafka_port
the_cluster_becomes_secure
docker compose down --volumes
expect "down --volumes leaves nothing" "" "$(docker ps -aq && docker volume ls -q)"
