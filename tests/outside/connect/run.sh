#!/usr/bin/env bash
# Calls a broker with connect-es, connect-go and buf curl, and validates its OpenAPI document: tests/outside/connect/run.sh KELDA
set -euo pipefail
kelda=$(realpath "${1:?name the kelda binary}")
cd "$(dirname "${BASH_SOURCE[0]}")"
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
export WORK PATH=$PWD/../../../.tools/bin:$PATH

[[ node_modules/.package-lock.json -nt package-lock.json ]] || npm ci --silent --no-audit --ignore-scripts
go -C go build -o "$WORK/connect-go" .
buf build ../../../proto --path ../../../proto/kelda/v1 --exclude-source-info --as-file-descriptor-set -o "$WORK/contract.binpb"

export XDG_CONFIG_HOME=$WORK/config
../../../tools/with-broker "$kelda" ./readme.sh

# Tokens, so that AuthService works; no TLS, so that each client chooses its version of HTTP.
"$kelda" init "$WORK/secrets" --host localhost --no-context >"$WORK/init.log" 2>&1 || { cat "$WORK/init.log" >&2; exit 1; }
export KELDA_ADMIN_HASH_FILE=$WORK/secrets/admin.sha256 KELDA_TOKEN_FILE=$WORK/secrets/operator/admin.token
../../../tools/with-broker "$kelda" timeout 600 node --test-reporter=spec connect.test.js
