#!/usr/bin/env bash
# Redis's own Tcl tests with a plain client, on servers with four Regions. See redis-tcl.sh.
#
#   tests/suites/sharded-tcl.sh [UNIT...]
#
# In the units for data, half of the slots move before each test. sharded-tcl.left-out names more units and tests that need not pass.
SHARDED=1 exec "$(dirname "$0")/redis-tcl.sh" "$@"
