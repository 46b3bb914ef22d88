#!/usr/bin/env bash
# The tests of libraries.sh, with plain clients, on three sharded nodes and on seven placed ones. Slots move, and nodes are killed.
# libraries/sharded.left-out names more tests that need not pass.
#
#   tests/suites/sharded-libraries.sh [redis-py | fakeredis | redis-rs]...
set -e
SHARDED_NODES=3 "$(dirname "$0")/libraries.sh" "$@"
if [ "${SUITES:-}" = short ]; then
    echo "short form, without the placed cluster"
else
    SHARDED_NODES=7 "$(dirname "$0")/libraries.sh" "$@"
fi
