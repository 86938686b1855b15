#!/usr/bin/env bash
# The stubs and libraries of the releases must reach the end of a compacted topic and of a tiered one, with the right offsets:
# tests/releases/read.sh KELDA. With ONLY_RUST=yes, only the command line of LATEST_RELEASE reads.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
if (($# > 0)); then
    tier=$(mktemp -d)
    trap 'rm -rf "$tier"' EXIT
    KELDA_TIER=$tier KELDA_RETENTION_INTERVAL=1s tools/with-broker "$1" env -u KELDA_TIER -u KELDA_RETENTION_INTERVAL tests/releases/read.sh
    exit
fi
readonly KELDA=${TEST_KELDA_BINARY:?name the kelda binary}
readonly RELEASED=target/releases/${LATEST_RELEASE:?name its commit}/kelda
# Stubs number the records of a batch themselves.
readonly OFFSETS='(.records[]? | .offset // 0 | tonumber), (.batches[]? | (.baseOffset // 0 | tonumber) + range(.batch.recordCount))'

expect() {
    local offsets
    offsets=$(jq --slurp --compact-output .)
    [[ $offsets == "$1" ]] || { echo "$2 has read the offsets $offsets, not $1" >&2; return 1; }
}

call() {
    timeout 60 buf curl --schema "proto/baseline/$1.binpb" --protocol grpc --http2-prior-knowledge --data "$3" \
        "http://$KELDA_SERVER/kelda.v1.ConsumeService/$2"
}

fetch_all() {
    local offset=0 page
    for _ in {1..10}; do
        page=$(call "$1" Fetch "{$2, \"start\": {\"offset\": $offset}}")
        jq "$OFFSETS" <<<"$page"
        offset=$(jq --raw-output '.nextOffset // 0' <<<"$page")
        ((offset < 10)) || return 0
    done
    echo "Fetch of $1 does not get beyond offset $offset" >&2
    return 1
}

is_cold() {
    "$KELDA" topic describe history --output json | jq --exit-status '.partitions[0].tier.local_start_offset == 7' >/dev/null
}

# The topic must end at offset 10, and have the offsets of the second argument.
read_topic() {
    local topic=$1 kept=$2 mode commit format fields
    # The command line reads with the Rust library of its release.
    timeout 60 "$RELEASED" consume "$topic" --output json | jq .offset | expect "$kept" "$RELEASED"
    for mode in log queue queue-by-key; do
        timeout 60 "$RELEASED" consume "$topic" --group "$topic-$mode" --mode "$mode" --from earliest --max "$(jq length <<<"$kept")" \
            --output json | jq .offset | sort -n | expect "$kept" "$RELEASED in mode $mode"
    done
    for commit in "${commits[@]}"; do
        for format in RECORDS BATCHES; do
            fields="\"topic\": \"$topic\", \"format\": \"RECORD_FORMAT_$format\""
            call "$commit" Consume "{$fields}" | jq ".records | $OFFSETS" | expect "$kept" "Consume of $commit with $format"
            fetch_all "$commit" "$fields" | expect "$kept" "Fetch of $commit with $format"
        done
    done
}

commits=()
drivers=()
for folder in tests/releases/*/; do
    commit=$(basename "$folder")
    # The first release needs the legacy port, which the Rust tests read with its stubs.
    [[ $commit != 302415a && -z ${ONLY_RUST:-} ]] || continue
    commits+=("$commit")
    tests/releases/drivers.sh "$commit"
    for language in python go node java; do
        drivers+=("--language=$language$commit" "--driver=$language$commit=target/released-clients/$commit/clients/$language/build/driver")
    done
done

"$KELDA" topic create history --partitions 1 --tiered --local-retention 1s >/dev/null
printf '%s=cold\n' a b c d e f g | "$KELDA" produce history --key-separator = >/dev/null

# kafka-python 1701: readers of a compacted topic hung.
"$KELDA" topic create holes --partitions 1 --compact >/dev/null
printf '%s=value\n' a a b a c a a d a e | "$KELDA" produce holes --key-separator = >/dev/null
"$KELDA" topic compact holes >/dev/null
read_topic holes '[2,4,7,8,9]'

deadline=$((SECONDS + 60))
until is_cold; do
    ((SECONDS < deadline)) || { echo "the records of the tiered topic stay local" >&2; exit 1; }
    sleep 0.2
done
"$KELDA" topic alter history --local-retention 1h >/dev/null
printf '%s=local\n' a b c | "$KELDA" produce history --key-separator = >/dev/null
read_topic history '[0,1,2,3,4,5,6,7,8,9]'

[[ -n ${ONLY_RUST:-} ]] || python3 -B clients/conformance --kelda "$KELDA" --scenario compacted-topic --scenario tiered-topic "${drivers[@]}"
