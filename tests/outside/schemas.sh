#!/usr/bin/env bash
# Runs docs/use/typed-topics.md word for word against a new broker: tools/with-broker KELDA tests/outside/schemas.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# The page's prerequisites: both libraries, and the generators at the versions that they use.
make --silent -C clients/python build/venv/installed
go build -C clients/go/tools -o ../build/bin/ google.golang.org/protobuf/cmd/protoc-gen-go
go build -C clients/go .
GOTOOLCHAIN=$(go env -C clients/go GOVERSION)
PATH=$(dirname "${TEST_KELDA_BINARY:?run this through tools/with-broker}"):$PWD/clients/python/build/venv/bin:$PWD/clients/go/build/bin:$PATH
export GOTOOLCHAIN CLONE=$PWD PYTHONPATH=$PWD/clients/python/src
exec tests/outside/cookbook.sh docs/use/typed-topics.md
