# shellcheck shell=bash
# Functions for the scripts of this directory and of tests/outside/install.

ok() { echo "ok: $1"; }

fail() {
    echo "FAILED: $1" >&2
    exit 1
}

# skip REASON: ends the test on a machine that cannot run it.
skip() {
    [[ ${CI:-} != true ]] || fail "$0 cannot run: $1"
    echo "$0 skipped: $1"
    exit 0
}

# wait_for WHAT COMMAND...: until it succeeds, for at most two minutes.
wait_for() {
    local what=$1 deadline=$((SECONDS + 120)) output
    shift
    until output=$("$@" 2>&1); do
        ((SECONDS < deadline)) || fail "not within 120 s: $what: $output"
        sleep 0.3
    done
    ok "$what"
}

# expect WHAT EXPECTED FOUND
expect() {
    [[ $2 == "$3" ]] || fail "$1: expected '$2', found '$3'"
    ok "$1"
}
