#!/usr/bin/env bash
# Random commands go to tinykv-server and to Redis 8.8, then to tinykv-server and to Valkey 9.1; replies and data must be equal. First on
# one node, then on three whose leader is killed again and again, then on each server with a replica of the other kind.
#
#   tests/suites/differential.sh [COUNT [SEED [CLUSTER_COUNT]]]
#
# Beside each server, COUNT commands (200,000) go to one node, and CLUSTER_COUNT (12,500) to three. Running out of time is a failure.
# The default seed is fixed, so a run can be repeated. Try others: tests/suites/differential.sh 10000000 "$(date +%s)000"
. "$(dirname "$0")/lib.sh"

need_newer_servers
need_redis_py
begin_tests

count=${1:-200000} seed=${2:-1221} cluster_count=${3:-12500}
if short_form "most commands: 10,000 instead of 200,000, and 1,000 instead of 12,500 on three nodes"; then
    count=${1:-10000} cluster_count=${3:-1000}
fi

"$PYTHON" "$ROOT/tests/suites/command_table.py" "$TINYKV_BIN" "$REDIS8" || fail "flags or ACL categories differ from Redis 8.8"

for other in "$REDIS8" "$VALKEY9"; do
    name=$(basename "$other")
    echo "beside $name"
    trials differential --beside "$other" --seed "$seed" --count "$count" --seconds "$((1200 + count / 400))" ||
        fail "differences from $name, seed $seed"
    trials differential --beside "$other" --seed "$seed" --count "$cluster_count" --seconds "$((300 + cluster_count / 100))" --cluster ||
        fail "differences from $name on three nodes, seed $seed"
    trials differential --beside "$other" --seed "$seed" --count "$((count / 10))" --seconds "$((600 + count / 400))" --replicas ||
        fail "a replica differs from its primary, beside $name, seed $seed"
done
