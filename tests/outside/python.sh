#!/usr/bin/env bash
# Runs the Python of docs/use/clients.md word for word against three nodes: tests/outside/python.sh KELDA
#
# It stands for all clients on gRPC's C core: Python, C++, Ruby and PHP.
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

sed -n '/^```python$/,/^```$/{/^```/d;p}' docs/use/clients.md >"$work/clients.py"
(($(wc -l <"$work/clients.py") > 5)) || { echo "python: docs/use/clients.md has lost its Python" >&2; exit 1; }
"$python" -m grpc_tools.protoc -I proto --python_out="$work" --grpc_python_out="$work" proto/kelda/v1/*.proto

# Three ports in a row, as docs/use/clients.md has them, and three for the cluster, with those 1000 above.
port=$(python3 -c '
import random, socket
while True:
    port = random.randrange(10000, 30000)
    try:
        for first in (port, port + 3, port + 1003):
            for at in range(first, first + 3):
                socket.socket().bind(("127.0.0.1", at))
        print(port)
        break
    except OSError:
        pass')
sed -i "s/:8080/:$port/g; s/:8081/:$((port + 1))/g; s/:8082/:$((port + 2))/g" "$work/clients.py"
"$kelda" dev --nodes 3 --ephemeral --port "$port" --cluster-port "$((port + 3))" >"$work/broker.log" 2>&1 &
broker=$!
export KELDA_SERVER=127.0.0.1:$port,127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))
timeout 60 "$kelda" cluster health --wait --timeout 50s >/dev/null

said=$(timeout 60 "$python" "$work/clients.py")
[[ $said == "{1, 2, 3}" ]] || { echo "FAILED: all three nodes must have answered, not $said" >&2; exit 1; }
echo "ok: calls went to all three nodes in turn"
