#!/usr/bin/env bash
# Three nodes serve data of all types, a value larger than maxmemory, jobs and subscribers. RAFT.SHARD ON spreads the slots while nodes are
# killed, and OFF brings them back. Clients see no error from the moves, and nothing is lost.
#
#   tests/suites/sharding.sh [DATA_MB [MAXMEMORY_MB]]
#
# The full form has 2048 MB and a maxmemory of 256 MB. Each node may hold its data twice on disk for a while.
# It all happens twice: with plain clients, and with cluster clients.
. "$(dirname "$0")/lib.sh"

need_redis_py
need_node_clients
begin_tests

size=(--data-mb "${1:-2048}" --maxmemory-mb "${2:-256}")
if short_form "the full size: 16 MB"; then
    size=(--data-mb "${1:-16}" --maxmemory-mb "${2:-8}")
fi
run_on_three_nodes sharding/scene.py "${size[@]}"
