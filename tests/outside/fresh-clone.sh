#!/usr/bin/env bash
# Runs the README's two commands word for word in a fresh clone of HEAD: tests/outside/fresh-clone.sh run, and then test.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source tests/outside/compose/support.sh
readonly CLONE=$PWD/target/fresh-clone LOG=$PWD/target/fresh-clone.log
# A newcomer's shell has none of these.
unset CARGO_INCREMENTAL CARGO_TARGET_DIR CARGO_TERM_COLOR KELDA KELDA_SERVER MAKEFLAGS MAKELEVEL PROFILE PROPTEST_RNG_SEED RUSTC_WRAPPER TEST_JOURNAL

# documented TEXT: the first block of commands in the README that has this text.
documented() { awk -v RS='```' -v text="$1" '/^sh\n/ && index($0, text) {print substr($0, 4); exit}' README.md | grep .; }
is_listening() { (: </dev/tcp/127.0.0.1/8080) 2>/dev/null; }

run() {
    ! is_listening || fail "another program has the port 8080"
    rm -rf "$CLONE"
    git clone --quiet . "$CLONE"
    cd "$CLONE"
    set -m
    bash -ec "$(documented 'make run')" &
    broker=$!
    set +m
    trap 'kill -INT -- "-$broker"; wait "$broker" || true' EXIT
    until is_listening; do
        kill -0 "$broker" || fail "make run has ended"
        sleep 0.5
    done
    target/local/kelda cluster health --wait --timeout 1m
    expect "the command line reads its records" $'hello\nworld' "$(sh -ec "$(documented 'kelda produce')" | tail -n 2)"
    expect "curl reads its record" 1 "$(sh -ec "$(documented 'from curl')" | grep -c 'from curl')"
}

test_after_run() {
    cd "$CLONE"
    local before
    before=$(stat -c %y target/local/kelda)
    bash -ec "$(documented 'make test')" 2>&1 | tee "$LOG"
    grep -Eq '^[0-9]+ passed, 0 failed' "$LOG" || fail "make test has printed no counts"
    # Cargo links the binary again whenever it compiles one of its dependencies.
    expect "make test keeps the binary of make run" "$before" "$(stat -c %y target/local/kelda)"
    rm -rf "$CLONE"
}

case ${1:-} in
    run) run ;;
    test) test_after_run ;;
    *) fail "usage: tests/outside/fresh-clone.sh run|test" ;;
esac
