#!/usr/bin/env bash
# Shows that the checker of transactions catches each fault of planted.patch, and passes without one. Needs root.
#
#   tests/system/transactions/faults/planted.sh [KELDA [TESTS]]
#
# KELDA is a binary that has the patch; without it, the script builds one from a copy of HEAD. TESTS is the binary of tests/system/transactions.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
exec "$here/../../../support/planted.sh" "$here/planted.patch" "$@" <<FAULTS
no-number      slow_and_repeated_messages   broken rule Doubled
no-lease       a_replaced_home_lets_nobody  broken rule StaleDrop
early-delete   if_the_home_dies_between     broken rule Torn
drop-by-timer  slow_and_repeated_messages   broken rule Torn
no-asking      slow_and_repeated_messages   broken rule LeftOver
groups-first   if_the_home_dies_between     broken rule InputFirst
FAULTS
