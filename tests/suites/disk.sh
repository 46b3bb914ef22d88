#!/usr/bin/env bash
# Disks that stall, are slow, and fail, under a load of INCRs: three nodes go on, and no acknowledged increment is lost.
. "$(dirname "$0")/lib.sh"

need redis-cli redis-tools
need cc gcc
begin_tests

cc -shared -fPIC -O2 -o "$WORK/disk.so" "$ROOT/tests/suites/faults/disk.c"

# start_node ID: sets NODE_PIDS[ID].
start_node() {
    mkdir -p "$WORK/faults-$1"
    LD_PRELOAD=$WORK/disk.so DISK_FAULTS=$WORK/faults-$1 \
        launch "${PORT_OF[$1]}" "node-$1" --node-id "$1" --cluster-secret suites --cluster-peers "$PEERS" "${@:2}"
    NODE_PIDS[$1]=$PID
}

# load ID: increments through a node until $WORK/enough exists. Each acknowledged value is a line in $WORK/acknowledged.
load() {
    while [ -d "$WORK" ] && [ ! -e "$WORK/enough" ]; do
        redis-cli -p "${PORT_OF[$1]}" incr count 2>/dev/null | sed -n '/^[0-9][0-9]*$/p' >>"$WORK/acknowledged" || true
    done
}

# more COUNT: waits until COUNT more increments are acknowledged.
more() {
    local from
    from=$(wc -l <"$WORK/acknowledged")
    for _ in $(seq 600); do
        [ "$(wc -l <"$WORK/acknowledged")" -ge $((from + $1)) ] && return
        sleep 0.05
    done
    fail "writes do not go on: $(wc -l <"$WORK/acknowledged") acknowledged"
}

# moved_from ID: makes this node hand over, and prints the new leader. That can take several tries: the successor must have caught up,
# and a node whose disk has just stalled may hand the lead back.
moved_from() {
    local reply=none
    for _ in $(seq 100); do
        leader_now "$1" && return
        reply=$(redis-cli -p "${PORT_OF[$1]}" raft.transfer_leader)
        [ "$reply" = OK ] || echo "node $1 does not hand over yet: $reply" >&2
        sleep 0.1
    done
    fail "node $1 does not hand over: $reply"
}

# value ID: the counter, once that node answers.
value() {
    for _ in $(seq 300); do
        [ "$(redis-cli -p "${PORT_OF[$1]}" ping 2>/dev/null)" = PONG ] && redis-cli -p "${PORT_OF[$1]}" get count && return
        sleep 0.1
    done
    fail "node $1 does not answer"
}

# run APPENDFSYNC
run() {
    local id slow failing last
    rm -rf "$WORK"/node-* "$WORK"/faults-* "$WORK/enough"
    choose_cluster_ports
    : >"$WORK/acknowledged"
    for id in 1 2 3; do
        start_node "$id" --appendfsync "$1"
    done
    for id in 1 2 3; do
        await "${PORT_OF[id]}" "node-$id"
    done

    slow=$(leader)
    last=$((slow % 3 + 1))
    load "$last" &
    LOAD=$!
    more 100
    touch "$WORK/faults-$slow/slow"
    leader "$slow" >/dev/null
    more 50
    rm "$WORK/faults-$slow/slow"
    echo "$1: a leader with a slow disk hands over"

    if [ "$1" = always ]; then
        slow=$(leader)
        if [ "$slow" = "$last" ]; then
            slow=$(moved_from "$last")
        fi
        touch "$WORK/faults-$slow/stall"
        leader "$slow" >/dev/null
        more 50
        rm "$WORK/faults-$slow/stall"
        value "$slow" >/dev/null
        echo "$1: a leader whose disk stalls is replaced, and comes back"
    fi

    failing=$(leader)
    if [ "$failing" = "$last" ]; then
        failing=$(moved_from "$last")
    fi
    touch "$WORK/faults-$failing/fail"
    { wait "${NODE_PIDS[$failing]}"; } 2>/dev/null && fail "a node whose disk fails goes on"
    grep -q "This node stops" "$WORK/node-$failing.log" || fail "a node whose disk fails does not say why it stops"
    leader "$failing" >/dev/null
    more 50
    rm "$WORK/faults-$failing/fail"
    start_node "$failing" --appendfsync "$1"
    await "${PORT_OF[$failing]}" "node-$failing"
    touch "$WORK/enough"
    wait "$LOAD"
    for id in 1 2 3; do
        # The counter may be higher: a connection can break before the reply.
        [ "$(value "$id")" -ge "$(tail -1 "$WORK/acknowledged")" ] || fail "node $id lacks what was acknowledged"
    done
    [ -z "$(sort "$WORK/acknowledged" | uniq -d)" ] || fail "the same value was acknowledged twice"
    echo "$1: a node whose disk fails stops, and comes back; $(wc -l <"$WORK/acknowledged") increments, none lost"
    for id in 1 2 3; do
        kill -9 "${NODE_PIDS[$id]}" 2>/dev/null || true
        wait "${NODE_PIDS[$id]}" 2>/dev/null || true
    done
}

run always
short_form "appendfsync everysec" || run everysec
