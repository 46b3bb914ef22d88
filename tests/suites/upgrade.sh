#!/usr/bin/env bash
# Clusters of the last release are upgraded, rolled back and upgraded again, while clients write: see sharding/upgrade.py.
#
#   [TINYKV_RELEASED_BIN=PROGRAM] tests/suites/upgrade.sh
#
# Without that variable, the suite builds the release from the history of this repository.
. "$(dirname "$0")/lib.sh"

need_redis_py
need_release
begin_tests

LEVEL=$(sed -n 's/^pub const NEWEST: Level = Level(\([0-9]*\));$/\1/p' "$ROOT/storage/src/level.rs")
scenes=(single plain sharded)
short_form "memory-only, snapshots between the versions, and a placed cluster" || scenes+=(memory-only snapshots placed)
for scene in "${scenes[@]}"; do
    rm -rf "$WORK"/node-*
    fourth=()
    if [ "$scene" = placed ]; then
        free_port
        fourth=("$PORT")
    fi
    run_on_three_nodes sharding/upgrade.py "${fourth[@]}" --scene "$scene" --released "$TINYKV_RELEASED_BIN" --level "$LEVEL"
done
