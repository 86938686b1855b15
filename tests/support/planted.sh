#!/usr/bin/env bash
# Shows that tests catch each fault of a patch, and pass without one.
#
#   tests/support/planted.sh PATCH [KELDA [TESTS]] <FAULTS
#
# Each line of FAULTS has a value of PLANTED_FAULT, the name of a test, and the text with which that test must fail. KELDA is a binary
# that has the patch; without it, the script builds one from a copy of HEAD. TESTS is the binary that has the tests.
set -euo pipefail
patch=$(realpath "$1") kelda=${2:+$(realpath "$2")} tests=${3:+$(realpath "$3")}
mapfile -t faults
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
readonly LOGS=$PWD/target/planted
export PATH=$PWD/.tools/bin:$PATH

# Outside the checkout, or cargo would take the sources for a member of this workspace.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$LOGS"

if [[ -z $kelda ]]; then
    git archive HEAD | tar -x -C "$scratch"
    git -C "$scratch" apply "$patch"
    tools/copy-dependencies target/debug "$scratch/target/debug"
    # With the features of the tests, cargo finds the dependencies compiled.
    (cd "$scratch" && cargo test --workspace --locked --no-run --test surface --target-dir target)
    kelda=$scratch/target/debug/kelda
fi

run_with() {
    local command=(python3 -B tools/runner "$2")
    [[ -z $tests ]] || command=("$tests" --include-ignored --show-output "$2")
    # With CI=true, a test that cannot make its networks fails.
    CI=true PLANTED_FAULT=$1 KELDA_TEST_BINARY=$kelda "${command[@]}" >"$LOGS/$1.log" 2>&1
}

for name in $(printf '%s\n' "${faults[@]}" | awk '!seen[$2]++ { print $2 }'); do
    if ! run_with none "$name"; then
        echo "$name fails without a fault: see $LOGS/none.log" >&2
        exit 1
    fi
done
echo "none: passed"
status=0
for line in "${faults[@]}"; do
    read -r fault name text <<<"$line"
    # Only the checker's verdict counts, and no timeout or crash.
    if ! run_with "$fault" "$name" && verdict=$(grep -m 1 "$text" "$LOGS/$fault.log"); then
        echo "$fault: caught: $verdict"
    else
        echo "$fault: NOT CAUGHT: see $LOGS/$fault.log"
        status=1
    fi
done
exit "$status"
