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

# serves_its_clients ID: the node's disk hangs, and it has lost the leadership.
serves_its_clients() {
    local ask=(timeout 20 redis-cli -p "${PORT_OF[$1]}")
    [ "$("${ask[@]}" set hung yes)" = OK ] || fail "a node whose disk hangs does not forward a write"
    [ "$("${ask[@]}" get hung)" = yes ] || fail "a node whose disk hangs does not forward a read"
    "${ask[@]}" info everything | holds '^raft_disk_hang_ms:[1-9]' || fail "INFO does not show that the disk hangs"
}

# shows ID PATTERN: waits until a line of the node's INFO matches.
shows() {
    for _ in $(seq 100); do
        timeout 1 redis-cli -p "${PORT_OF[$1]}" info everything | holds "$2" && return
        sleep 0.1
    done
    return 1
}

stop_nodes() {
    local id
    for id in 1 2 3; do
        kill -9 "${NODE_PIDS[$id]}" 2>/dev/null || true
        wait "${NODE_PIDS[$id]}" 2>/dev/null || true
    done
}

# start_cluster OPTION...
start_cluster() {
    local id
    rm -rf "$WORK"/node-* "$WORK"/faults-* "$WORK/enough"
    choose_cluster_ports
    for id in 1 2 3; do
        start_node "$id" "$@"
    done
    for id in 1 2 3; do
        await "${PORT_OF[id]}" "node-$id"
    done
}

# The leader's disk hangs while clients only read. It was fast until then, so the read blocks an I/O thread.
hang_in_read() {
    local old new reader status=0
    start_cluster --maxmemory 32mb --block-cache-size 1mb
    old=$(leader)
    redis-cli -p "${PORT_OF[old]}" eval "for n = 1, 500 do redis.call('SETRANGE', n, 99999, n) end" 0 >/dev/null
    redis-cli -p "${PORT_OF[old]}" raft.snapshot >/dev/null
    shows "$old" '^objects_dropped:[1-9]' || fail "no key leaves the memory"
    touch "$WORK/faults-$old/stall-reads"
    timeout 20 redis-cli -p "${PORT_OF[old]}" eval_ro "for n = 1, 500 do redis.call('GETRANGE', n, -1, -1) end" 0 &>/dev/null &
    reader=$!
    new=$(leader "$old")
    [ "$(timeout 20 redis-cli -p "${PORT_OF[new]}" set hung yes)" = OK ] || fail "writes do not go on while a read hangs"
    wait "$reader" || status=$?
    timeout 20 redis-cli -p "${PORT_OF[old]}" get hung &>/dev/null || status=$((status | $?))
    [ "$status" -lt 124 ] || fail "a client waits as long as the disk hangs"
    rm "$WORK/faults-$old/stall-reads"
    value "$old" >/dev/null
    echo "a leader whose disk hangs in a read is replaced, keeps no client waiting, and comes back"
    stop_nodes
}

# The leader's disk hangs after it has sent the entry that pops a job for its own worker. The other nodes commit that entry.
hang_with_pop() {
    local old worker
    start_cluster
    old=$(leader)
    timeout 60 redis-cli -p "${PORT_OF[old]}" blpop jobs 0 >"$WORK/popped" &
    worker=$!
    shows "$old" '^blocked_clients:1' || fail "the worker does not block"
    touch "$WORK/faults-$old/stall"
    timeout 20 redis-cli -p "${PORT_OF[old]}" rpush jobs job | holds '^UNCERTAIN' || fail "a writer waits as long as the disk hangs"
    rm "$WORK/faults-$old/stall"
    wait "$worker"
    holds '^job$' <"$WORK/popped" || fail "a job is lost while the disk hangs"
    echo "a worker gets the job that was popped for it before the disk hung"
    stop_nodes
}

# A single node waits for its disk, but reports the hang. The I/O thread that writes the log itself is not the only one.
hang_alone() {
    local writer
    rm -rf "$WORK"/node-* "$WORK"/faults-*
    choose_cluster_ports
    mkdir "$WORK/faults-1"
    LD_PRELOAD=$WORK/disk.so DISK_FAULTS=$WORK/faults-1 launch "${PORT_OF[1]}" node-1 --io-threads 2
    await "${PORT_OF[1]}" node-1
    touch "$WORK/faults-1/stall"
    timeout 60 redis-cli -p "${PORT_OF[1]}" set key value >"$WORK/written" &
    writer=$!
    shows 1 '^raft_disk_hang_ms:[1-9]' || fail "a single node does not show that its disk hangs"
    rm "$WORK/faults-1/stall"
    wait "$writer"
    holds '^OK$' <"$WORK/written" || fail "a single node does not finish the write"
    echo "a single node whose disk hangs reports that, and waits"
    kill -9 "$PID"
    wait "$PID" 2>/dev/null || true
}

# With memory-only, no sync of any node returns.
hang_in_all_syncs() {
    local id leads term
    start_cluster --memory-only yes --checkpoint-interval-ms 200
    leads=$(leader)
    for id in 1 2 3; do
        shows "$id" '^memory_only_keys:memory' || fail "memory-only does not begin"
    done
    # After these writes, no node is still syncing the entries that have begun the mode.
    redis-cli -p "${PORT_OF[leads]}" -r 100 -i 0.01 incr count >/dev/null
    term=$(redis-cli -p "${PORT_OF[leads]}" info raft | grep '^raft_term:')
    touch "$WORK"/faults-{1,2,3}/stall
    timeout 30 redis-cli -p "${PORT_OF[leads]}" -r 400 -i 0.01 incr count | holds '^500$' || fail "memory-only waits for a sync"
    shows "$leads" "^$term" || fail "slow syncs cause an election with memory-only"
    echo "a memory-only cluster goes on while no sync returns"
    stop_nodes
}

# run APPENDFSYNC
run() {
    local id slow failing last
    : >"$WORK/acknowledged"
    start_cluster --appendfsync "$1"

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
        serves_its_clients "$slow"
        rm "$WORK/faults-$slow/stall"
        value "$slow" >/dev/null
        echo "$1: a leader whose disk stalls is replaced, serves its clients meanwhile, and comes back"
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
    stop_nodes
}

hang_in_read
hang_with_pop
hang_alone
hang_in_all_syncs
run always
short_form "appendfsync everysec" || run everysec
