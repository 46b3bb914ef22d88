#!/usr/bin/env bash
# Random commands go to tinykv-server and to redis-server; replies and data must be equal. First on one node, then on three whose
# leader is killed again and again, then on each server with a replica of the other kind.
#
#   tests/suites/differential.sh [COUNT [SEED [CLUSTER_COUNT]]]
#
# COUNT commands (400,000) go to one node, and CLUSTER_COUNT (25,000) to three. Running out of time is a failure.
# The default seed is fixed, so a run can be repeated. Try others: tests/suites/differential.sh 10000000 "$(date +%s)000"
. "$(dirname "$0")/lib.sh"

need redis-server redis-server
begin_tests

count=${1:-400000} seed=${2:-1221} cluster_count=${3:-25000}
if short_form "most commands: 20,000 instead of 400,000, and 2,500 instead of 25,000 on three nodes"; then
    count=${1:-20000} cluster_count=${3:-2500}
fi

trials differential --seed "$seed" --count "$count" --seconds "$((1200 + count / 400))" || fail "differences from redis-server, seed $seed"
trials differential --seed "$seed" --count "$cluster_count" --seconds "$((300 + cluster_count / 100))" --cluster ||
    fail "differences from redis-server on three nodes, seed $seed"
trials differential --seed "$seed" --count "$((count / 10))" --seconds "$((600 + count / 400))" --replicas ||
    fail "a replica differs from its primary, seed $seed"
