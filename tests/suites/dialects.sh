#!/usr/bin/env bash
# The clients for Redis Cluster and for Sentinel in redis-py, ioredis and node-redis, and redis-cli -c, survive the loss of the leader.
. "$(dirname "$0")/lib.sh"

need redis-cli redis-tools
need_redis_py
need_node_clients
begin_tests

# A node's Sentinel port is this much higher than its own.
SENTINEL_OFFSET=5000

# survives DIALECT INTERPRETER FILE: runs a program of tests/suites/clients on three new nodes, and kills their leader.
survives() {
    local dialect=$1 file=$3 client pid
    rm -rf "$WORK"/cluster-* "$WORK/ready" "$WORK/killed"
    start_nodes "$dialect"
    timeout 80 "$2" "$ROOT/tests/suites/clients/$file" "$dialect" "$ENTRY_PORTS" "$WORK/ready" "$WORK/killed" &
    client=$!
    for _ in $(seq 300); do
        [ -e "$WORK/ready" ] && break
        sleep 0.1
    done
    [ -e "$WORK/ready" ] || fail "$dialect: $file does not get ready"
    kill -9 "$LEADER_PID"
    wait "$LEADER_PID" 2>/dev/null || true
    touch "$WORK/killed"
    wait "$client" || fail "$dialect: $file"
    if [ "$dialect" = cluster ]; then
        [ "$(redis-cli -c -p "$FOLLOWER" set through redis-cli)" = OK ] || fail "redis-cli -c"
        [ "$(redis-cli -c -p "$FOLLOWER" get through)" = redis-cli ] || fail "redis-cli -c"
    fi
    for pid in "${NODE_PIDS[@]}"; do
        kill -9 "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    echo "$dialect: $file goes on through the loss of the leader"
}

# start_nodes DIALECT: as start_cluster. Also sets NODE_PIDS, LEADER_PID, and ENTRY_PORTS, where clients of the dialect ask first.
start_nodes() {
    local id entry options
    choose_cluster_ports
    NODE_PIDS=() ENTRY_PORTS=""
    for id in 1 2 3; do
        entry=${PORT_OF[id]} options=(--cluster-enabled yes)
        if [ "$1" = sentinel ]; then
            entry=$((entry + SENTINEL_OFFSET))
            options=(--sentinel-port "$entry")
        fi
        launch "${PORT_OF[id]}" "cluster-$id" --node-id "$id" --cluster-secret suites --cluster-peers "$PEERS" "${options[@]}"
        NODE_PIDS+=("$PID")
        ENTRY_PORTS+=${ENTRY_PORTS:+,}$entry
    done
    for id in 1 2 3; do
        await "${PORT_OF[id]}" "cluster-$id"
    done
    LEADER_PID=""
    for _ in $(seq 600); do
        for id in 0 1 2; do
            # Only a leader counts both others.
            if redis-cli -p "${PORTS[id]}" info replication | holds "^connected_slaves:2"; then
                LEADER_PID=${NODE_PIDS[id]}
            else
                FOLLOWER=${PORTS[id]}
            fi
        done
        [ -n "$LEADER_PID" ] && return
        sleep 0.1
    done
    fail "the three nodes elect no leader"
}

if short_form "four of the six pairs of dialect and program"; then
    survives cluster node dialects.js
    survives sentinel "$PYTHON" dialects.py
else
    for dialect in cluster sentinel; do
        survives "$dialect" "$PYTHON" dialects.py
        survives "$dialect" node dialects.js
        survives "$dialect" node dialects_replicas.js
    done
fi
