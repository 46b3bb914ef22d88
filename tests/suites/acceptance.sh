#!/usr/bin/env bash
# Unmodified client libraries under load, each with the address of one node.
# - A transfer of leadership, a rolling restart, and adding or removing a node cause no error reply.
# - kill -9 of the leader breaks at most one connection of each client, and the client goes on.
# - No acknowledged write is lost.
# redis-benchmark exits at its first error reply, so it runs through everything but the kills.
. "$(dirname "$0")/lib.sh"

need redis-benchmark redis-tools
need_redis_py
need_node_clients
ROUNDS=3
if short_form "redis-rs, and with one transfer and one kill instead of three"; then
    ROUNDS=1
else
    cargo build --locked --quiet --manifest-path "$ROOT/tests/suites/clients/redis-rs/Cargo.toml" --target-dir "$CACHE/redis-rs"
fi
begin_tests

# On a busy machine an election can be slow. Commands wait for it instead of failing.
SHARED=(--cluster-secret suites --election-hold-ms 10000)
DIRECTORY=$WORK/clients
mkdir "$DIRECTORY"
CLIENTS=()
declare -A CLIENT_PIDS

# start_clients: each library on each node.
start_clients() {
    local id port
    for id in 1 2 3; do
        port=${PORTS[id - 1]}
        client "python-$id" "$PYTHON" "$ROOT/tests/suites/clients/acceptance.py" "$port"
        client "node-$id" node "$ROOT/tests/suites/clients/acceptance.js" "$port"
        is_short || client "rust-$id" "$CACHE/redis-rs/debug/redis-rs" "$port"
    done
}

# client NAME PROGRAM... PORT: starts one.
client() {
    local name=$1 port=${*: -1}
    shift
    "${@:1:$#-1}" "$port" "$name" "$DIRECTORY" >"$WORK/$name.out" 2>&1 &
    CLIENTS+=("$name")
    PIDS+=($!)
    CLIENT_PIDS[$name]=$!
}

# shown NAME FIELD: a counter of a client: rounds (1), broken connections (2) or reconnections (3).
shown() {
    [ -e "$DIRECTORY/$1" ] && cut -d ' ' -f "$2" "$DIRECTORY/$1" || echo 0
}

# progress WHAT: waits until each client has gone on.
progress() {
    local name from=() at=0
    for name in "${CLIENTS[@]}"; do
        from+=("$(shown "$name" 1)")
    done
    for name in "${CLIENTS[@]}"; do
        for _ in $(seq 600); do
            [ "$(shown "$name" 1)" -ge $((from[at] + 60)) ] && break
            kill -0 "${CLIENT_PIDS[$name]}" 2>/dev/null || { cat "$WORK/$name.out" >&2; fail "$1: $name has ended"; }
            sleep 0.05
        done
        [ "$(shown "$name" 1)" -ge $((from[at] + 60)) ] || { cat "$WORK/$name.out" >&2; fail "$1: $name does not go on"; }
        at=$((at + 1))
    done
}

# find_leader: sets LEADER and FOLLOWER (ports), and LEADER_AT (its index in PORTS).
find_leader() {
    local at
    for _ in $(seq 600); do
        LEADER=""
        for at in 0 1 2; do
            if redis-cli -p "${PORTS[at]}" info raft 2>/dev/null | holds "^raft_role:leader"; then
                LEADER=${PORTS[at]} LEADER_AT=$at
            else
                FOLLOWER=${PORTS[at]}
            fi
        done
        [ -n "$LEADER" ] && return
        sleep 0.05
    done
    fail "the three nodes have no leader"
}

# restart AT: waits for the end of the node with this index, and starts it again.
restart() {
    wait "${NODE_PIDS[$1]}" 2>/dev/null || true
    launch "${PORTS[$1]}" "node-$1" "${SHARED[@]}" --node-id $(($1 + 1)) --cluster-peers "$PEERS"
    NODE_PIDS[$1]=$PID
    await "${PORTS[$1]}" "node-$1"
}

# benchmark PORT: starts redis-benchmark, which runs until it gets an error; sets BENCHMARK.
benchmark() {
    redis-benchmark -p "$1" -l -q -c 20 -r 1000 -t set,get,incr >"$WORK/benchmark" 2>&1 &
    BENCHMARK=$!
    PIDS+=("$BENCHMARK")
}

# benchmark_ends WHAT: stops redis-benchmark, which must still be running.
benchmark_ends() {
    kill -0 "$BENCHMARK" 2>/dev/null || { tr '\r' '\n' <"$WORK/benchmark" | tail -3 >&2; fail "$1: redis-benchmark has ended"; }
    kill "$BENCHMARK"
    wait "$BENCHMARK" 2>/dev/null || true
}

choose_cluster_ports
NODE_PIDS=()
for at in 0 1 2; do
    launch "${PORTS[at]}" "node-$at" "${SHARED[@]}" --node-id $((at + 1)) --cluster-peers "$PEERS"
    NODE_PIDS+=("$PID")
done
for at in 0 1 2; do
    await "${PORTS[at]}" "node-$at"
done
find_leader
start_clients
progress "the start"

find_leader
benchmark "$FOLLOWER"
for _ in $(seq "$ROUNDS"); do
    find_leader
    [ "$(redis-cli -p "$LEADER" raft.transfer_leader)" = OK ] || fail "RAFT.TRANSFER_LEADER"
    progress "a transfer"
done
free_port
launch "$PORT" "node-3" "${SHARED[@]}" --join "127.0.0.1:$FOLLOWER"
FOURTH_PID=$PID
await "$PORT" "node-3"
for _ in $(seq 600); do
    redis-cli -p "$FOLLOWER" info raft | holds "^raft_voters:4" && break
    sleep 0.05
done
redis-cli -p "$FOLLOWER" info raft | holds "^raft_voters:4" || fail "the fourth node does not vote"
progress "a node more"
told=$(redis-cli -p "$FOLLOWER" raft.node remove 4)
[ "$told" = OK ] || fail "RAFT.NODE REMOVE: $told"
progress "a node less"
kill "$FOURTH_PID"
benchmark_ends "transfers, a node more and a node less"
echo "transfers of leadership, the addition and the removal of a node: no error reply"

for at in 0 1 2; do
    benchmark "${PORTS[(at + 1) % 3]}"
    kill "${NODE_PIDS[at]}"
    restart "$at"
    progress "the restart of node $((at + 1))"
    benchmark_ends "the restart of node $((at + 1))"
done
for name in "${CLIENTS[@]}"; do
    [ "$(shown "$name" 3)" -le 1 ] || fail "$name has connected $(shown "$name" 3) times again, and its node was restarted once"
done
echo "a rolling restart: no error reply, one broken connection for each client of the restarted node"

for _ in $(seq "$ROUNDS"); do
    before=()
    for name in "${CLIENTS[@]}"; do
        before+=("$(shown "$name" 2)")
    done
    find_leader
    kill -9 "${NODE_PIDS[LEADER_AT]}"
    restart "$LEADER_AT"
    progress "kill -9 of the leader"
    nth=0
    for name in "${CLIENTS[@]}"; do
        most=0
        [ "${name##*-}" = $((LEADER_AT + 1)) ] && most=1
        broken=$(($(shown "$name" 2) - before[nth]))
        [ "$broken" -le "$most" ] || fail "kill -9 of the leader: $name saw $broken broken connections"
        nth=$((nth + 1))
    done
done
echo "kill -9 of the leader: one broken connection for each of its clients, none for the others"

touch "$DIRECTORY/stop"
for name in "${CLIENTS[@]}"; do
    wait "${CLIENT_PIDS[$name]}" || { cat "$WORK/$name.out" >&2; fail "$name"; }
    cat "$WORK/$name.out"
done
