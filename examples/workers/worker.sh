#!/usr/bin/env bash
# A queue worker made of two unary calls: worker.sh HOST:PORT GROUP TOPIC COMMAND [ARGUMENT...]
#
# COMMAND gets the value of one record as its input, and must end within the lease. Exit status 0 acks; any other nacks.
set -euo pipefail

(($# >= 4)) || { echo "usage: worker.sh HOST:PORT GROUP TOPIC COMMAND [ARGUMENT...]" >&2; exit 1; }
# `tools/install grpcurl` puts it there.
PATH=$PATH:$(dirname "$0")/../../.tools/bin

address=$1 group=$2 topic=$3 stopping=
shift 3
# Otherwise every record would use up its attempts.
command -v "$1" >/dev/null || { echo "no such command: $1; give its arguments separately" >&2; exit 1; }
trap 'stopping=yes' TERM INT

# call METHOD JSON: repeats the call while the broker is away or busy.
call() {
    local status
    for _ in {1..30}; do
        grpcurl -plaintext -max-time 20 -d "$2" "$address" "kelda.v1.GroupService/$1" && return || status=$?
        # 1 without a connection, otherwise 64 + the code: DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, UNAVAILABLE.
        [[ $status =~ ^(1|68|72|78)$ ]] || break
        sleep 1
    done
    return "$status"
}

receive=$(jq -n --arg group "$group" --arg topic "$topic" '{$group, topics: {names: [$topic]}, waitMsMax: 2000}')
until [[ $stopping ]]; do
    answer=$(call Receive "$receive")
    jq -c '.gaps[]?, .throttles[]?' <<<"$answer" >&2
    lease=$(jq -c '.leases[0] // empty' <<<"$answer")
    [[ $lease ]] || continue

    action=SETTLE_ACTION_ACK
    "$@" < <(jq -r '.records[0].record.value // ""' <<<"$lease" | base64 -d) || action=SETTLE_ACTION_NACK

    settle=$(jq --arg group "$group" --arg action "$action" \
        '{$group, settlements: [{topic, partition: (.partition // 0), leaseId, $action}]}' <<<"$lease")
    call Settle "$settle" >/dev/null || echo "not settled: the record may come again" >&2
done
