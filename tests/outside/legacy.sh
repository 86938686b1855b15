#!/usr/bin/env bash
# Runs tests/outside/legacy.py, on stubs of the first release's protos, against a node's --legacy-port: tests/outside/legacy.sh KELDA
#
# With FIRST_RELEASE=yes, KELDA is the binary of 0.1, and the program calls its ordinary port. It must pass there too.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

kelda=$(realpath "${1:?name the kelda binary}")
python=$PWD/.tools/venv/bin/python
work=$(mktemp -d)

finish() {
    local status=$?
    if [[ -n ${broker:-} ]]; then
        kill "$broker" 2>/dev/null || true
        wait "$broker" 2>/dev/null || true
    fi
    if ((status != 0)); then
        tail -n 20 "$work/broker.log" >&2 || true
    fi
    rm -rf "$work"
}
trap finish EXIT

protos=server/legacy/proto
"$python" -m grpc_tools.protoc -I $protos --python_out="$work" --grpc_python_out="$work" $protos/kelda/v1/*.proto

if [[ ${FIRST_RELEASE:-} == yes ]]; then
    flags=() announcement='^ready '
else
    flags=(--legacy-port 0) announcement='.*the legacy port .* address='
fi
touch "$work/broker.log"
NO_COLOR=1 "$kelda" serve --ephemeral --port 0 --cluster-port 0 "${flags[@]}" >>"$work/broker.log" 2>&1 &
broker=$!
until grep -q '^ready ' "$work/broker.log" && address=$(sed -n "s/$announcement//p" "$work/broker.log") && [[ $address ]]; do
    if ((SECONDS > 60)) || ! kill -0 "$broker" 2>/dev/null; then
        echo "legacy: the node did not start, or did not log its address" >&2
        exit 1
    fi
    sleep 0.1
done

PYTHONPATH=$work timeout 120 "$python" -B tests/outside/legacy.py "$address"
