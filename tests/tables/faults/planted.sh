#!/usr/bin/env bash
# Shows that the history of calls about keys catches each fault of planted.patch, and passes without one. Needs root and Go.
#
#   tests/tables/faults/planted.sh [KELDA [TESTS]]
#
# KELDA is a binary that has the patch; without it, the script builds one from a copy of HEAD. TESTS is the binary of tests/tables.
set -euo pipefail
kelda=${1:+$(realpath "$1")} tests=${2:+$(realpath "$2")}
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly ROOT=$PWD LOGS=$PWD/target/planted NAME=calls_about_keys_are_linearizable
export PATH=$ROOT/.tools/bin:$PATH

# Outside the checkout, or cargo would take the sources for a member of this workspace.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$LOGS"

if [[ -z $kelda ]]; then
    git archive HEAD | tar -x -C "$scratch"
    git -C "$scratch" apply "$ROOT/tests/tables/faults/planted.patch"
    tools/copy-dependencies target/debug "$scratch/target/debug"
    # With the features of the tests, cargo finds the dependencies compiled.
    (cd "$scratch" && cargo test --workspace --locked --no-run --test surface --target-dir target)
    kelda=$scratch/target/debug/kelda
fi

run_with() {
    local command=(python3 -B tools/runner "$NAME")
    [[ -z $tests ]] || command=("$tests" --ignored --show-output "$NAME")
    # With CI=true, a test that cannot make its networks fails.
    CI=true PLANTED_FAULT=$1 KELDA_TEST_BINARY=$kelda "${command[@]}" >"$LOGS/$1.log" 2>&1
}

if ! run_with none; then
    echo "the test fails without a fault: see $LOGS/none.log" >&2
    exit 1
fi
echo "none: passed"
status=0
for fault in purged-base pending-write no-lease; do
    # Only the checker's verdict counts, and no timeout or crash.
    if ! run_with "$fault" && verdict=$(grep -m 1 'not linearizable' "$LOGS/$fault.log"); then
        echo "$fault: caught: $verdict"
    else
        echo "$fault: NOT CAUGHT: see $LOGS/$fault.log"
        status=1
    fi
done
exit "$status"
