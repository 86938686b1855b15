#!/usr/bin/env bash
# Runs docs/use/http.md word for word against a new broker: tools/with-broker KELDA tests/outside/http.sh
set -euo pipefail
PATH=$(dirname "${TEST_KELDA_BINARY:?run this through tools/with-broker}"):$PATH
exec "$(dirname "${BASH_SOURCE[0]}")/cookbook.sh" docs/use/http.md
