#!/usr/bin/env bash
# Runs docs/run/changes.md word for word, with its service under load: tests/outside/changes.sh KELDA
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
kelda=$(realpath "${1:?name the kelda binary}")

make --silent -C clients/python build/venv/installed
PORT=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
PATH=$(dirname "$kelda"):$PWD/clients/python/build/venv/bin:$PATH
export PORT KELDA_SERVER=127.0.0.1:$PORT CLONE=$PWD PYTHONPATH=$PWD/clients/python/src

# The page gets a process group of its own, so that a failure leaves neither the node nor the service running.
set -m
timeout --foreground 600 tests/outside/cookbook.sh docs/run/changes.md &
page=$!
set +m
trap 'kill -KILL -- -"$page" 2>/dev/null || true' EXIT
wait "$page"
