#!/usr/bin/env bash
# The cluster clients of redis-py, ioredis, node-redis and redis-rs, BullMQ with hash tags, and redis-benchmark --cluster use a sharded
# cluster whose slots move all the time, and whose nodes are killed. sharding/programs.py has the checks.
#
#   tests/suites/sharded-clients.sh [KILLS]
. "$(dirname "$0")/lib.sh"

need redis-benchmark redis-tools
need_redis_py
need_node_clients
options=(--kills "${1:-1}")
if ! short_form "redis-rs, and with one kill instead of nine"; then
    cargo build --locked --quiet --manifest-path "$ROOT/tests/suites/clients/redis-rs/Cargo.toml" --target-dir "$CACHE/redis-rs"
    options=(--kills "${1:-9}" --redis-rs "$CACHE/redis-rs/debug/rounds")
fi
begin_tests

run_on_three_nodes sharding/clients.py "${options[@]}"
