#!/usr/bin/env bash
# kafka-python 1701: readers of a compacted topic hung. The stubs and libraries of the releases must reach its end, with the right
# offsets: tools/with-broker KELDA tests/releases/compacted.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
readonly KELDA=${TEST_KELDA_BINARY:?run this with tools/with-broker}
readonly RELEASED=target/releases/${LATEST_RELEASE:?name its commit}/kelda
readonly KEPT='[2,4,7,8,9]'
# Stubs number the records of a batch themselves.
readonly OFFSETS='(.records[]? | .offset // 0 | tonumber), (.batches[]? | (.baseOffset // 0 | tonumber) + range(.batch.recordCount))'

expect_kept() {
    local offsets
    offsets=$(jq --slurp --compact-output .)
    [[ $offsets == "$KEPT" ]] || { echo "$1 has read the offsets $offsets, not $KEPT" >&2; return 1; }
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

"$KELDA" topic create holes --partitions 1 --compact >/dev/null
printf '%s=value\n' a a b a c a a d a e | "$KELDA" produce holes --key-separator = >/dev/null
"$KELDA" topic compact holes >/dev/null

# The command line reads with the Rust library of its release.
timeout 60 "$RELEASED" consume holes --output json | jq .offset | expect_kept "$RELEASED"
for mode in log queue queue-by-key; do
    timeout 60 "$RELEASED" consume holes --group "$mode" --mode "$mode" --from earliest --max 5 --output json |
        jq .offset | sort -n | expect_kept "$RELEASED in mode $mode"
done

drivers=()
for folder in tests/releases/*/; do
    commit=$(basename "$folder")
    # The first release needs the legacy port, which tests/tables/holes reads with its stubs.
    [[ $commit != 302415a ]] || continue
    for format in RECORDS BATCHES; do
        fields="\"topic\": \"holes\", \"format\": \"RECORD_FORMAT_$format\""
        call "$commit" Consume "{$fields}" | jq ".records | $OFFSETS" | expect_kept "Consume of $commit with $format"
        fetch_all "$commit" "$fields" | expect_kept "Fetch of $commit with $format"
    done
    tests/releases/drivers.sh "$commit"
    for language in python go node java; do
        drivers+=("--language=$language$commit" "--driver=$language$commit=target/released-clients/$commit/clients/$language/build/driver")
    done
done
python3 -B clients/conformance --kelda "$KELDA" --scenario compacted-topic "${drivers[@]}"
