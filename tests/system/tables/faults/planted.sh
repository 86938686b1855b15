#!/usr/bin/env bash
# Shows that the history of calls about keys catches each fault of planted.patch, and passes without one. Needs root and Go.
#
#   tests/system/tables/faults/planted.sh [KELDA [TESTS]]
#
# KELDA is a binary that has the patch; without it, the script builds one from a copy of HEAD. TESTS is the binary of tests/system/tables.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
exec "$here/../../../support/planted.sh" "$here/planted.patch" "$@" <<FAULTS
purged-base   calls_about_keys_are_linearizable  not linearizable
pending-write calls_about_keys_are_linearizable  not linearizable
no-lease      calls_about_keys_are_linearizable  not linearizable
FAULTS
