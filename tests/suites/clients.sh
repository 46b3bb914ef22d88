#!/usr/bin/env bash
# Client libraries: redis-py, ioredis and node-redis, against one node and a follower of three,
# through a restart of the server; their transactions, scripts, locks and Pub/Sub through all nodes at once.
. "$(dirname "$0")/lib.sh"

need redis-cli redis-tools
need_redis_py
need_node_clients
begin_tests

# run_clients PORT: each program ends with status 0 when all went well.
run_clients() {
    timeout 60 "$PYTHON" "$ROOT/tests/suites/clients/redis_py.py" "$1" || fail "redis-py"
    for library in ioredis node_redis; do
        timeout 60 node "$ROOT/tests/suites/clients/$library.js" "$1" || fail "$library"
    done
}

# run_transactions PORT...: each program connects to all ports.
run_transactions() {
    timeout 120 "$PYTHON" "$ROOT/tests/suites/clients/transactions.py" "$@" || fail "transactions in redis-py"
    timeout 120 node "$ROOT/tests/suites/clients/transactions.js" "$@" || fail "transactions in ioredis"
}

# run_pubsub PORT...: each program connects to all ports.
run_pubsub() {
    timeout 120 "$PYTHON" "$ROOT/tests/suites/clients/pubsub.py" "$@" || fail "Pub/Sub in redis-py"
    timeout 120 node "$ROOT/tests/suites/clients/pubsub.js" "$@" || fail "Pub/Sub in ioredis and node-redis"
}

if ! short_form "the same programs on a single node"; then
    start_server
    run_clients "$PORT"
    run_transactions "$PORT"
    run_pubsub "$PORT"
    echo "one node: redis-py, ioredis and node-redis work"
fi
start_cluster
run_clients "$FOLLOWER"
run_transactions "${PORTS[@]}"
run_pubsub "${PORTS[@]}"
echo "a follower of three: redis-py, ioredis and node-redis work"

# survives_restart INTERPRETER FILE: the library connects again by itself.
survives_restart() {
    local client
    timeout 60 "$1" "$ROOT/tests/suites/clients/$2" "$PORT" "$WORK/ready" "$WORK/restarted" &
    client=$!
    for _ in $(seq 300); do
        [ -e "$WORK/ready" ] && break
        sleep 0.1
    done
    [ -e "$WORK/ready" ] || fail "the client does not connect"
    kill "$PID"
    wait "$PID" || true
    launch "$PORT" "node-$PORT"
    await "$PORT" "node-$PORT"
    touch "$WORK/restarted"
    wait "$client" || fail "a client that connects again: $2"
    rm "$WORK/ready" "$WORK/restarted"
}

start_server
survives_restart "$PYTHON" reconnect.py
survives_restart node reconnect.js
echo "a restart: redis-py and ioredis connect again"
