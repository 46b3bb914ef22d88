#!/usr/bin/env bash
# The tests of libraries.sh, with plain clients, on seven placed nodes. libraries/sharded.left-out names more tests that need not pass.
#
#   tests/suites/sharded-libraries.sh [redis-py | fakeredis | redis-rs]...
SHARDED_NODES=7 exec "$(dirname "$0")/libraries.sh" "$@"
