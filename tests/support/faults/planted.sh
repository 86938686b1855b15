#!/usr/bin/env bash
# Shows that tests catch each fault of planted.patch, and pass without one: make planted
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
readonly PATCH=$PWD/tests/support/faults/planted.patch LOGS=$PWD/target/planted
mapfile -t faults < <(sed -n 's/^fault: //p' "$PATCH")

# Outside the checkout, or cargo would take the sources for a member of this workspace.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$LOGS" "$scratch/target"
# With their times and the build, cargo compiles only what the patch concerns.
git ls-files -z | tar --create --format=posix --null --files-from=- | tar --extract --directory="$scratch"
find "$scratch" -type d -exec touch --date=@1 {} +
git -C "$scratch" apply "$PATCH"
tar --create --format=posix --exclude=incremental target/debug | tar --extract --directory="$scratch"
(cd "$scratch" && cargo build --locked --package kelda-cli --features testing --target-dir target)
kelda=$scratch/target/debug/kelda

run_with() {
    # With CI=true, a test that cannot make its networks fails.
    CI=true PLANTED_FAULT=$1 KELDA_TEST_BINARY=$kelda python3 -B tools/runner --built "$2" >"$LOGS/$1.log" 2>&1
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
