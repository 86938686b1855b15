#!/usr/bin/env bash
# Runs the README's quick start with its curl commands, against the broker of tools/with-broker. It is not among the
# Rust tests, which need no curl.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/outside/install/support.sh

PATH=$(dirname "$TEST_KELDA_BINARY"):$PATH
quick_start env
commands=$(awk -v RS='```' '/^sh\ncurl/ {print substr($0, 4); exit}' README.md)
output=$(timeout 60 sh -ec "${commands//127.0.0.1:8080/$KELDA_SERVER}" 2>/dev/null) || fail "a curl command of the README fails"
expect "curl writes a third record, and reads all three" '[2,"hello","world","from curl"]' \
    "$(jq -cs '[.[0].offset, .[1:][].value | values]' <<<"$output")"
